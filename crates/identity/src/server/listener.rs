//! Accepts TCP connections, and pauses while there are no free file descriptors.

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use client_limits::KeyedSemaphores;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::time::{Instant, Sleep, sleep};

use super::counters::Counters;
use super::handshake::AcceptedConnection;
use super::refused::Refused;

/// Time limit of a handshake. It normally takes milliseconds. If all sidecars reconnect at once, they wait for their
/// turn, and give up after 20 s.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Handshakes of one address that continue before other tasks run. With fewer, a crowd of honest clients would wait for
/// too long.
const CPU_PERMITS: usize = 16;
/// Pause after `accept` failed because there are no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listener that leaves the handshake to the caller.
pub struct Listener {
    pub(super) tcp: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    /// Limits how many handshakes of one address continue before other tasks run.
    cpu_permits: Arc<KeyedSemaphores<IpAddr>>,
    pause: Option<Pin<Box<Sleep>>>,
    refused: Refused,
    pub(super) handshake_limit: Duration,
    pub(super) counters: Arc<Counters>,
}

impl Listener {
    /// `tls`: `None` accepts plaintext.
    pub fn new(tcp: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        let (cpu_permits, counters) = (Arc::new(KeyedSemaphores::new(CPU_PERMITS)), Arc::default());
        Self {
            tcp,
            tls,
            cpu_permits,
            pause: None,
            refused: Refused::new(),
            handshake_limit: HANDSHAKE_TIMEOUT,
            counters,
        }
    }

    /// Returns the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> AcceptedConnection {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    /// Closes a connection after [a delay](super::refusal_delay).
    pub fn refuse(&mut self, accepted: AcceptedConnection) {
        self.refused.add(accepted.tcp);
    }

    pub(super) fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<AcceptedConnection> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }
            match ready!(self.tcp.poll_accept(cx)) {
                Ok((tcp, remote)) => {
                    if let Err(error) = tcp.set_nodelay(true) {
                        tracing::debug!(%error, %remote, "TCP_NODELAY cannot be set");
                    }
                    let (tls, cpu_permits, counters) =
                        (self.tls.clone(), Arc::clone(&self.cpu_permits), self.counters.clone());
                    return Poll::Ready(AcceptedConnection {
                        tcp,
                        remote,
                        tls,
                        cpu_permits,
                        deadline: Instant::now() + self.handshake_limit,
                        counters,
                    });
                }
                Err(error) => self.accept_failed(&error),
            }
        }
    }

    fn accept_failed(&mut self, error: &io::Error) {
        let connection_only = matches!(
            error.kind(),
            io::ErrorKind::ConnectionAborted
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionRefused
                | io::ErrorKind::Interrupted
        );
        if connection_only {
            tracing::debug!(%error, "connection ended before it was accepted");
        } else {
            tracing::warn!(%error, "accepting connections failed, trying again");
            // No event signals that a file descriptor is free again.
            self.pause = Some(Box::pin(sleep(ACCEPT_PAUSE)));
        }
    }
}
