//! Builds the Kubernetes client from the kubeconfig, the proxy variables and the connection flags, modelled on
//! kubectl's rules.
//!
//! kube's own loader is not used. It compares `NO_PROXY` with the proxy's address instead of the API server's, and
//! rejects entries that Go accepts.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kube::client::{AuthError, ClientBuilder, ConfigExt as _};
use kube::config::{AuthInfo, Cluster, Kubeconfig, KubeconfigError};
use kube::{Client, Config};
use secrecy::ExposeSecret as _;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::connection::Connection;
use crate::core::proxy;

/// Capacity of the client's request queue. It is the same as in kube's own client.
const REQUESTS: usize = 1024;

/// Describes an error in loading the kubeconfig. Only the first line of a parser error is kept, because the rest quotes
/// the file, which may contain a token or a key.
fn kubeconfig_error(error: &KubeconfigError) -> anyhow::Error {
    const CHOOSE: &str = "name a kubeconfig with --kubeconfig or KUBECONFIG";
    match error {
        KubeconfigError::ReadConfig(cause, path) => {
            anyhow!("cannot read {}: {}; {CHOOSE}", path.display(), cause.kind())
        }
        KubeconfigError::FindPath => anyhow!("there is no home folder; {CHOOSE}"),
        other => anyhow!("kubeconfig: {}", other.to_string().lines().next().unwrap_or_default()),
    }
}

/// Describes a failure of the kubeconfig's credential command (exec plugin); `None` for other errors. kube's own
/// messages are avoided, because they would show the command's environment variables and standard output.
pub fn login_problem(error: &AuthError) -> Option<String> {
    Some(match error {
        AuthError::AuthExecStart(cause) => format!("cannot be started: {}", cause.kind()),
        AuthError::AuthExecRun { out, .. } => {
            format!("has failed ({}) {}", out.status, String::from_utf8_lossy(&out.stderr)).trim_end().into()
        }
        AuthError::AuthExecParse(_) | AuthError::ExecPluginFailed => "has printed no credentials".into(),
        _ => return None,
    })
}

/// Describes an error in building the client. `command` is the name of the kubeconfig's credential command.
fn client_error(error: &kube::Error, command: &str) -> anyhow::Error {
    if let kube::Error::Auth(cause) = error
        && let Some(problem) = login_problem(cause)
    {
        anyhow!("the kubeconfig's command {command} {problem}")
    } else if format!("{error:?}").contains("UnsupportedCertVersion") {
        anyhow!("kubeconfig: the client certificate is of X.509 version 1; sign it again with an extension")
    } else {
        anyhow!("kubeconfig: {error}")
    }
}

/// Reads the file of `--kubeconfig`, or else merges the files in `KUBECONFIG`, or else reads `~/.kube/config`. Missing
/// files in `KUBECONFIG` are skipped, but it is an error if all of them are missing.
fn read(flags: &Connection) -> Result<Kubeconfig, KubeconfigError> {
    if let Some(path) = &flags.kubeconfig {
        return Kubeconfig::read_from(path);
    }
    let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let files: Vec<PathBuf> = std::env::split_paths(&listed).filter(|path| path.exists()).collect();
    if files.is_empty() {
        return Kubeconfig::read();
    }
    files.iter().try_fold(Kubeconfig::default(), |mut all, path| {
        all.current_context.take_if(|name| name.is_empty());
        all.merge(Kubeconfig::read_from(path)?)
    })
}

pub fn configuration(flags: &Connection) -> Result<Config> {
    ensure!(
        flags.certificate_authority.is_none() || !flags.insecure_skip_tls_verify,
        "--certificate-authority would have no effect with --insecure-skip-tls-verify"
    );
    let mut config = match read(flags) {
        Ok(file) => of_file(file, flags)?,
        Err(KubeconfigError::ReadConfig(..) | KubeconfigError::FindPath)
            if flags.server.is_some() && flags.kubeconfig.is_none() =>
        {
            of_file(Kubeconfig::default(), flags)?
        }
        Err(error) => {
            let is_chosen =
                flags.kubeconfig.is_some() || flags.context.is_some() || std::env::var_os("KUBECONFIG").is_some();
            (!is_chosen).then(Config::incluster).and_then(Result::ok).ok_or_else(|| kubeconfig_error(&error))?
        }
    };
    // Do not send the kubeconfig's credentials to a `--server` that has no TLS.
    if flags.server.is_some() && config.cluster_url.scheme_str() != Some("https") {
        config.auth_info = AuthInfo::default();
    }
    override_user(&mut config.auth_info, flags)?;
    trim_token(&mut config.auth_info)?;
    Ok(config)
}

fn of_file(file: Kubeconfig, flags: &Connection) -> Result<Config> {
    let missing = |kind: &str, name: &str| format!("the kubeconfig has no {kind} {name}");
    let name =
        flags.context.clone().filter(|name| !name.is_empty()).or(file.current_context).filter(|name| !name.is_empty());
    let context =
        name.map(|name| file.contexts.into_iter().find(|it| it.name == name).context(missing("context", &name)));
    let context = context.transpose()?.and_then(|named| named.context).unwrap_or_default();

    let name = flags.cluster.as_ref().unwrap_or(&context.cluster);
    let cluster = file.clusters.into_iter().find(|it| it.name == *name).and_then(|named| named.cluster);
    if flags.server.is_none() {
        ensure!(!name.is_empty(), "the kubeconfig has no current context; name one with --context");
        ensure!(cluster.is_some(), missing("cluster", name));
    }
    let cluster = override_cluster(cluster.unwrap_or_default(), flags);

    let name = flags.user.clone().or(context.user).unwrap_or_default();
    let user = file.auth_infos.into_iter().find(|it| it.name == name);
    ensure!(user.is_some() || flags.user.is_none(), missing("user", &name));

    let mut config = of_cluster(&cluster)?;
    config.auth_info = user.and_then(|named| named.auth_info).unwrap_or_default();
    if let Some(exec) = config.auth_info.exec.as_mut().filter(|exec| exec.provide_cluster_info) {
        exec.cluster = Some((&cluster).try_into().map_err(|error| kubeconfig_error(&error))?);
    }
    if let Some(namespace) = context.namespace.filter(|namespace| !namespace.is_empty()) {
        config.default_namespace = namespace;
    }
    Ok(config)
}

fn override_cluster(mut cluster: Cluster, flags: &Connection) -> Cluster {
    if flags.certificate_authority.is_some() || flags.insecure_skip_tls_verify {
        cluster.certificate_authority.clone_from(&flags.certificate_authority);
        cluster.certificate_authority_data = None;
        cluster.insecure_skip_tls_verify = Some(flags.insecure_skip_tls_verify);
    }
    // The kubeconfig's `tls-server-name` belongs to its own server, so `--server` discards it.
    if flags.tls_server_name.is_some() || flags.server.is_some() {
        cluster.tls_server_name.clone_from(&flags.tls_server_name);
    }
    Cluster { server: flags.server.clone().or(cluster.server), ..cluster }
}

fn override_user(user: &mut AuthInfo, flags: &Connection) -> Result<()> {
    if let Some(token) = flags.token.as_ref().filter(|token| !token.is_empty()) {
        user.token_file = None;
        (user.token, user.exec, user.auth_provider, user.username) = (Some(token.as_str().into()), None, None, None);
    }
    if let Some(file) = &flags.client_certificate {
        (user.client_certificate, user.client_certificate_data, user.exec) = (Some(file.clone()), None, None);
    }
    if let Some(file) = &flags.client_key {
        (user.client_key, user.client_key_data) = (Some(file.clone()), None);
    }
    ensure!(flags.as_user.is_some() || flags.as_group.is_empty(), "--as-group needs --as");
    if flags.as_user.is_some() {
        user.impersonate.clone_from(&flags.as_user);
        user.impersonate_groups = Some(flags.as_group.clone());
    }
    Ok(())
}

/// Removes whitespace around the bearer token, because kube would treat a trailing line break as part of it. A token
/// file takes precedence over a token written in the kubeconfig.
fn trim_token(user: &mut AuthInfo) -> Result<()> {
    let written = user.token.take().map(|token| token.expose_secret().to_owned());
    let token = match user.token_file.as_ref().and_then(|path| std::fs::read_to_string(path).ok()) {
        // The file needs no trimming, so leave it to kube, which reads it again when it changes.
        Some(content) if content.trim() == content => return Ok(()),
        content => content.or(written).unwrap_or_default(),
    };
    ensure!(!token.trim().contains(char::is_control), "the token contains a line break or another control character");
    user.token = Some(token.trim()).filter(|token| !token.is_empty()).map(Into::into);
    Ok(())
}

fn of_cluster(cluster: &Cluster) -> Result<Config> {
    let given = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
    let server = given(&cluster.server).and_then(|server| proxy::url(&server, "https"));
    let mut config = Config::new(server.context("the server is no URL such as https://host:6443")?);
    let authority = match (given(&cluster.certificate_authority_data), given(&cluster.certificate_authority)) {
        (Some(data), _) => {
            let data: String = data.split_whitespace().collect();
            Some(BASE64_STANDARD.decode(data).context("kubeconfig: certificate-authority-data is not base64")?)
        }
        (None, Some(path)) => Some(std::fs::read(&path).with_context(|| format!("cannot read {path}"))?),
        (None, None) => None,
    };
    if let Some(authority) = authority {
        let blocks = pem::parse_many(authority).context("the certificate authority is not PEM")?;
        let certificates = blocks.into_iter().filter(|block| block.tag() == "CERTIFICATE");
        config.root_cert = Some(certificates.map(pem::Pem::into_contents).collect());
    }
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
    config.tls_server_name = given(&cluster.tls_server_name);
    let proxy = given(&cluster.proxy_url)
        .or_else(|| proxy::of_environment(&config.cluster_url, |name| std::env::var(name).ok()));
    // The error does not quote the proxy's URL, which may contain a password.
    let parse = |proxy: String| {
        proxy::url(&proxy, "http").context("proxy-url or HTTPS_PROXY is no URL such as http://host:3128")
    };
    config.proxy_url = proxy.map(parse).transpose()?;
    Ok(config)
}

/// Builds the client, which runs the kubeconfig's credential command if there is one. That command may wait for a login
/// in a browser, so it has no default timeout. Only `limit`, the user's explicit `--timeout`, applies to it.
pub async fn log_in(config: Config, limit: Option<Duration>) -> Result<Client> {
    let command = config.auth_info.exec.as_ref().and_then(|exec| exec.command.clone());
    let limit = command.as_ref().and(limit).unwrap_or(Duration::MAX);
    let command = command.unwrap_or_default();
    let client = timeout(limit, spawn_blocking(|| client(config))).await;
    let client =
        client.map_err(|_| anyhow!("the kubeconfig's command {command} has not ended within the --timeout"))?;
    client?.map_err(|error| client_error(&error, &command))
}

/// Builds the client. If the credential command prints a token, the authentication layer is added by hand. kube would
/// otherwise run that command two more times, to look for a client certificate.
fn client(mut config: Config) -> Result<Client, Box<kube::Error>> {
    let token = if config.auth_info.exec.is_some() { config.auth_layer()? } else { None };
    let Some(token) = token else { return Ok(Client::try_from(config)?) };
    config.auth_info.exec = None;
    // The authentication layer needs a service that it can clone, which the buffer provides.
    let shared = tower::buffer::BufferLayer::new(REQUESTS);
    Ok(ClientBuilder::try_from(config)?.with_layer(&shared).with_layer(&token).build())
}
