//! Whose certificates a command believes. The client of the admin API has the same rule from its library.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

/// Trusts what stands in `ca` (PEM) and nothing else; without a file, whom the machine trusts.
pub(crate) fn connector(ca: Option<&Path>) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    if let Some(path) = ca {
        let certs =
            CertificateDer::pem_file_iter(path).with_context(|| format!("cannot read {}", path.display()))?;
        for cert in certs {
            let cert = cert.with_context(|| format!("{} is not PEM", path.display()))?;
            roots
                .add(cert)
                .with_context(|| format!("{} holds a certificate that is none", path.display()))?;
        }
        if roots.is_empty() {
            bail!("{} holds no certificate", path.display());
        }
    } else {
        // What cannot be read is not trusted, and a door that needs it is refused for its issuer.
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    Ok(trusting(roots))
}

/// Trusts nobody, and reads nothing: for a connection without TLS.
pub(crate) fn nobody() -> TlsConnector {
    trusting(RootCertStore::empty())
}

fn trusting(roots: RootCertStore) -> TlsConnector {
    let config = ClientConfig::builder_with_provider(Arc::new(benteng_rpc::crypto_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has suites for TLS 1.2 and 1.3");
    Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into()
}
