//! `user password`: by a login, or on a node's machine by the root key (decision 0041).

use std::path::Path;

use anyhow::{Result, bail};
use benteng_host::{random_array, real};
use benteng_http::api::{PasswordRequest, ResetChallenge, ResetRequest};
use benteng_identity::ResetKey;
use reqwest::Method;

use crate::cli::Global;
use crate::client::Client;
use crate::formation::{self, Formation};
use crate::output::{done, pairs, plain, result};
use crate::{config, server, unseal};

pub(super) async fn run(
    global: &Global,
    name: &str,
    given: Option<String>,
    node: Option<&Path>,
) -> Result<()> {
    // Made here, not by the node: the proof of a reset covers it.
    let generate = || hex::encode(random_array::<16>(real::host().random.as_ref()));
    let password = given.clone().unwrap_or_else(generate);
    match node {
        Some(file) => reset(global, file, name, password.clone()).await?,
        None => change(global, name, password.clone()).await?,
    }
    if given.is_some() {
        return done(global.output, &format!("password of {} changed", plain(name)));
    }
    result(global.output, &serde_json::json!({"name": name, "password": password}), |_| {
        pairs(&[("user", plain(name)), ("password (shown this once)", password.clone())])
    })
}

async fn change(global: &Global, name: &str, password: String) -> Result<()> {
    let client = Client::find(global)?;
    let request = client.request(Method::POST, &["users", name, "password"], &[]);
    client.send(request.json(&PasswordRequest { password })).await?;
    Ok(())
}

/// Asks the node of this configuration, unless `--site` names another.
async fn reset(global: &Global, file: &Path, name: &str, password: String) -> Result<()> {
    let config = config::load(Some(file))?;
    let Some(formed) = Formation::load(&config)? else {
        bail!("{} belongs to no site; give the configuration of a node", config.node.data_dir.display());
    };
    let root = unseal::open(&config)?;
    formed.check_root(&root)?;
    let client = if global.site.is_some() {
        Client::find(global)?
    } else {
        // Of tls.cert_file the site's own authority says nothing.
        let is_ours = config.speaks_tls(&config.listen.http) && config.tls.cert_file.as_os_str().is_empty();
        let ca = global.ca.clone().or_else(|| is_ours.then(|| formation::ca_file(&config)));
        Client::new(&server::admin_url(&config), None, ca.as_deref())?
    };
    let path = ["users", name, "password", "reset"];
    let asked: ResetChallenge = client.get(&path, &[]).await?;
    let proof = ResetKey::new(&root).proof(name, &asked.challenge, &password);
    client.send(client.request(Method::POST, &path, &[]).json(&ResetRequest { password, proof })).await?;
    Ok(())
}
