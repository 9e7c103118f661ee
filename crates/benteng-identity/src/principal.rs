//! Who calls.

use benteng_meta::Role;

/// The name of a caller that did not log in. No user may bear it.
pub const ANONYMOUS: &str = "anonymous";
/// The name under which the site itself acts, and owns tables. No user may bear it.
pub const SITE: &str = "benteng";

/// A caller: a user that proved who it is, or nobody.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// User name; [`ANONYMOUS`] without a login.
    pub name: String,
    /// Its built-in roles. Without any, everything is denied.
    pub roles: Vec<Role>,
    /// The agency it belongs to.
    pub opd: Option<String>,
    /// Whether the site was asked. Without a quorum a node goes by what it knew last: that may have been taken back
    /// since, and opens the site's status and nothing else.
    pub confirmed: bool,
}

impl Principal {
    /// A caller without a login.
    pub fn anonymous() -> Principal {
        Principal { name: ANONYMOUS.to_owned(), roles: vec![Role::Publik], opd: None, confirmed: true }
    }

    /// Whether nobody logged in.
    pub fn is_anonymous(&self) -> bool {
        self.name == ANONYMOUS
    }
}
