//! What this door asks of its node.

use std::sync::Arc;

use async_trait::async_trait;
use benteng_command::CommandCenter;
use benteng_host::Origin;
use benteng_identity::{Identity, Principal, ResetKey};
use benteng_ingest::{Feeds, Files};
use benteng_objects::Objects;
use bytes::Bytes;
use zeroize::Zeroizing;

use crate::api::{
    DoctorReport, JoinAnswer, JoinRequest, NewToken, NodeRemoved, NodeStatus, ScrubBegun, ScrubRequest,
    ScrubStatus, SiteStatus, TokenRequest,
};
use crate::{ApiError, Iceberg};

/// The node behind the door. Callers have been authorized before; `join` alone proves itself by its token.
#[async_trait]
pub trait Admin: Send + Sync {
    /// How the site is, as of now, from committed facts and what this node sees.
    async fn status(&self) -> Result<SiteStatus, ApiError>;
    /// Checks the site and says what to do about each finding.
    async fn doctor(&self, names: ObjectNames) -> Result<DoctorReport, ApiError>;
    /// Steps site time forward to the clocks, if they say that it is `today` (`2027-01-31`) somewhere (C4).
    async fn step_time(&self, today: &str) -> Result<SiteStatus, ApiError>;
    /// Nodes of the site, removed ones too.
    async fn nodes(&self) -> Result<Vec<NodeStatus>, ApiError>;
    /// Drains a node, or calls it back; answers how it is then.
    async fn drain(&self, node: u64, wanted: Drain) -> Result<NodeStatus, ApiError>;
    /// Removes a node for good; refused while it holds what others lack.
    async fn remove_node(&self, node: u64, accept_one_voter: bool) -> Result<NodeRemoved, ApiError>;
    /// How the scrub of every node stands.
    async fn scrub_status(&self) -> Result<ScrubStatus, ApiError>;
    /// Begins a full scrub of one node, or of all that answer.
    async fn scrub(&self, request: ScrubRequest) -> Result<Vec<ScrubBegun>, ApiError>;
    /// Makes a join token; it is shown once.
    async fn create_token(&self, request: TokenRequest) -> Result<NewToken, ApiError>;
    /// Lets a node in; a token serves once. Calls `proven` when the token is found good, before it is spent.
    async fn join(&self, request: JoinRequest, proven: &(dyn Fn() + Sync)) -> Result<JoinAnswer, ApiError>;
}

/// Whether a node is to hold chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// Its placement groups move away, and its vote.
    Away,
    /// It takes part again.
    Back,
}

/// Whether an answer may name objects: who sees the site's status need not see its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectNames {
    /// The caller manages nodes.
    Shown,
    /// Counts only.
    Hidden,
}

/// What a caller brings to prove who it is. Wiped on drop.
pub enum Credential {
    /// `Authorization: Bearer …`
    Bearer(Zeroizing<String>),
    /// `Authorization: Basic …`
    Basic {
        /// User name, or the public half of an access key.
        user: String,
        /// Password, or the secret half.
        password: Zeroizing<String>,
    },
}

/// Which credential a caller has shown, without its secret: enough to ask whether it still stands.
pub enum Proof {
    /// The access key of this id.
    Key(String),
    /// A user's password.
    Password {
        /// Whose.
        user: String,
        /// Another password, or another user of the name, has another one.
        salt: Bytes,
    },
    /// The token that is derived from the root key.
    Root,
}

/// Tells who a caller is.
#[async_trait]
pub trait AdminAuth: Send + Sync {
    /// The principal that the credential proves; `None` if it proves none. Secrets are compared in constant time.
    /// A password waits behind those that came `from` the same address.
    async fn principal(
        &self,
        credential: Credential,
        from: &Origin,
    ) -> Result<Option<(Principal, Proof)>, ApiError>;
    /// Whom a credential that was proven stands for now, as a quorum confirms; `None`: nobody. Derives nothing.
    async fn holder(&self, proof: &Proof) -> Result<Option<Principal>, ApiError>;
}

/// Whether the node serves requests now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It does.
    Ready,
    /// It does not, for this reason.
    NotReady(String),
}

/// Everything the handlers reach. Cheap to clone.
#[derive(Clone)]
pub struct Services {
    /// The node.
    pub admin: Arc<dyn Admin>,
    /// Who callers are.
    pub auth: Arc<dyn AdminAuth>,
    /// The object layer.
    pub objects: Objects,
    /// Users and access keys.
    pub identity: Identity,
    /// Tells the holder of the root key, who may reset passwords.
    pub reset_key: Arc<ResetKey>,
    /// The Iceberg REST catalogue; `None` where there is no lake.
    pub iceberg: Option<Arc<Iceberg>>,
    /// Files of agencies; `None` where there is no lake.
    pub files: Option<Files>,
    /// Senders that never stop; `None` where there is no lake.
    pub feeds: Option<Feeds>,
    /// The command centre; `None` where there is no lake.
    pub command: Option<CommandCenter>,
    /// Whether the node serves.
    pub ready: Arc<dyn Fn() -> Readiness + Send + Sync>,
    /// Metrics in the text format of Prometheus.
    pub metrics: Arc<dyn Fn() -> String + Send + Sync>,
    /// Whether `/metrics` answers callers without a credential.
    pub metrics_open: bool,
}
