//! Attacks by clients without a valid token. Each group of them has its own IP address.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use proto::sentry::v1::SignCertificateRequest;
use rustls::ClientConfig;
use tokio::io::AsyncReadExt as _;

use super::load::METHOD;
use crate::grpc::{self, Answers};
use crate::hostile::{HOSTILE_POD, HostileClients};
use crate::server::Server;
use crate::{pods, tls};

/// Connections that send nothing, from each of two addresses, and those with an incomplete request.
const SILENT: usize = 2048;
const INCOMPLETE: usize = 1000;
pub const STALLED: usize = 2 * SILENT + INCOMPLETE;
/// Size of the token in incomplete requests. Both sides would accept it, so they wait for the rest.
const LARGE_TOKEN: usize = 60_000;
/// Connections that repeat a request with an invalid token, and one with a huge list of audiences too.
const INVALID: usize = 128;
const HUGE: usize = 16;
/// Each audience needs two bytes, so the request is just below gRPC's limit of 4 MiB.
const AUDIENCES: usize = 2_000_000;

#[derive(Debug, Clone, Copy)]
pub enum Attack {
    /// Idle connections, and large requests without their last byte.
    Stall,
    /// Invalid tokens, and huge lists of audiences.
    Flood,
}

impl Attack {
    /// `honest`: a request that sentry accepts.
    pub fn start(self, sentry: &Server, honest: &SignCertificateRequest) -> Result<HostileClients> {
        let (mut clients, address, tls) =
            (HostileClients::against(sentry)?, sentry.socket_address(), tls::anonymous()?);
        let mut add_callers = |count, pod, message: Bytes| {
            let tls = Arc::clone(&tls);
            clients.add(count, move |_| self.repeat(pod, address, Arc::clone(&tls), message.clone()));
        };
        match self {
            Self::Stall => {
                let large = invalid(honest, LARGE_TOKEN, 0);
                add_callers(INCOMPLETE, HOSTILE_POD - 2, large.slice(..large.len() - 1));
                let silence =
                    move |number| async move { pods::dial(HOSTILE_POD - number % 2, address).await?.read_u8().await };
                clients.add(2 * SILENT, silence);
            }
            Self::Flood => {
                add_callers(INVALID, HOSTILE_POD, invalid(honest, 2000, 0));
                add_callers(HUGE, HOSTILE_POD - 1, invalid(honest, 2000, AUDIENCES));
            }
        }
        Ok(clients)
    }

    /// Sends the message again after each answer, until the connection is lost.
    async fn repeat(
        self,
        pod: usize,
        sentry: SocketAddr,
        tls: Arc<ClientConfig>,
        message: Bytes,
    ) -> Result<Infallible> {
        grpc::talk(pods::dial_tls(pod, sentry, tls).await?, |mut requests| async move {
            loop {
                let (response, mut body) = grpc::call(&mut requests, METHOD, &[]).await?;
                body.send_data(message.clone(), matches!(self, Self::Flood))?;
                // The answer is a refusal.
                let _ = Answers::of(response, 0).await?.next().await;
            }
        })
        .await
    }
}

fn invalid(honest: &SignCertificateRequest, token_bytes: usize, audiences: usize) -> Bytes {
    let (token, jwt_audiences) = ("x".repeat(token_bytes), vec![String::new(); audiences]);
    grpc::frame(&SignCertificateRequest { token, jwt_audiences, ..honest.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_request_is_below_the_limit_of_grpc() {
        let largest = invalid(&SignCertificateRequest::default(), 2000, AUDIENCES).len() - grpc::PREFIX;
        assert!((4_000_000..4 << 20).contains(&largest), "{largest}");
    }
}
