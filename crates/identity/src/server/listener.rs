//! Accepts TCP connections, and pauses while there are no free file descriptors.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use client_limits::memory_limit;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::time::{Instant, Sleep, sleep};

use super::bounds::handshakes_within;
use super::counters::Counters;
use super::handshake::{AcceptedConnection, Cpu};
use super::lobby::Lobby;
use super::refused::{Refused, open_file_limit};

/// Default timeout of a handshake. One normally takes milliseconds, but if all sidecars reconnect at once, their
/// handshakes queue up. A sidecar itself gives up after 20 s, and daprd 1.19 at the scheduler after 5 s.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Backoff after `accept` failed for a reason other than a broken connection, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listener that yields TCP connections before their TLS handshake. The caller decides whether to do the handshake or
/// to refuse the connection. While many handshakes are pending, new connections first wait in the `Lobby`.
pub struct Listener {
    pub(super) tcp: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    cpu: Cpu,
    pub(super) lobby: Lobby,
    pause: Option<Pin<Box<Sleep>>>,
    refused: Refused,
    pub(super) handshake_limit: Duration,
    pub(super) counters: Arc<Counters>,
}

impl Listener {
    /// Accepts connections from `tcp`. If `tls` is `None`, they are in plaintext.
    pub fn new(tcp: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        // The unread bytes of a connection in the lobby take memory, so the lobby has the same capacity as the handshakes.
        // It may also use at most a quarter of the file descriptors.
        let (cpu, capacity) = (Cpu::new(), handshakes_within(memory_limit()).total.min(open_file_limit() / 4));
        Self {
            tcp,
            tls,
            lobby: Lobby::new(cpu.new.clone(), capacity),
            cpu,
            pause: None,
            refused: Refused::new(),
            handshake_limit: HANDSHAKE_TIMEOUT,
            counters: Arc::default(),
        }
    }

    /// Returns the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> AcceptedConnection {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    /// Closes a connection after [a delay](super::refusal_delay), so that its client cannot retry in a tight loop. It
    /// is closed at once if too many refused connections are already waiting.
    pub fn refuse(&mut self, accepted: AcceptedConnection) {
        self.refused.add(accepted.tcp);
    }

    pub(super) fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<AcceptedConnection> {
        loop {
            if let Some(admitted) = self.lobby.leave(cx) {
                return Poll::Ready(admitted);
            }
            let accepted = ready!(self.poll_socket(cx));
            if let Some(admitted) = self.lobby.enter(accepted) {
                return Poll::Ready(admitted);
            }
        }
    }

    fn poll_socket(&mut self, cx: &mut Context<'_>) -> Poll<AcceptedConnection> {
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
                    let (tls, cpu, counters) = (self.tls.clone(), self.cpu.clone(), self.counters.clone());
                    return Poll::Ready(AcceptedConnection {
                        tcp,
                        remote,
                        tls,
                        cpu,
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
