//! Bounds of one host, one app and one namespace. A stream that exceeds a bound is refused; others are not affected.
//!
//! Sidecars accept messages of up to 4 MiB: a larger table would end every stream of its namespace.

/// Actor types of one host. daprd adds four for workflows to those of its application.
pub const MAX_TYPES: usize = 1000;
/// Bytes of an actor type, host name, app id or namespace.
pub const LONGEST_NAME: usize = 256;
/// Bytes of all actor types of one host.
pub const MAX_TYPE_BYTES: usize = 64 << 10;
/// Streams of test clients with one host name. A sidecar keeps only its newest one.
pub(in crate::core) const STREAMS_OF_HOST: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: found {found}, at most {allowed} are allowed")]
pub struct Excess {
    pub what: &'static str,
    pub found: usize,
    pub allowed: usize,
}

impl Excess {
    pub fn check(what: &'static str, found: usize, allowed: usize) -> Result<(), Self> {
        if found > allowed { Err(Self { what, found, allowed }) } else { Ok(()) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub streams: usize,
    pub streams_of_app: usize,
    /// Bytes of the encoded table, counted as if no two hosts had an actor type in common. An app has at most three
    /// quarters of them.
    pub table_bytes: usize,
    /// The same for the tables of all namespaces. Each namespace may use at most two thirds of what the others leave.
    pub all_table_bytes: usize,
    /// Bytes of changed hosts in one replicated record; a larger host gets its own record.
    pub record_bytes: usize,
}

/// A replica that joins has all tables in memory twice while it reads them. After a change of leaders, held hosts do
/// not count until they reconnect, so the tables may temporarily need twice as much.
const ALL_TABLE_BYTES: usize = 96 << 20;

impl Default for Bounds {
    fn default() -> Self {
        Self {
            streams: 20_000,
            streams_of_app: 10_000,
            table_bytes: (4 << 20) - 1024,
            all_table_bytes: ALL_TABLE_BYTES,
            record_bytes: 64 << 10,
        }
    }
}

impl Bounds {
    /// Bounds of a namespace if the tables of all others take `others` bytes.
    pub(in crate::core) fn beside(self, others: usize) -> Self {
        let left = self.all_table_bytes.saturating_sub(others) / 3 * 2;
        Self { table_bytes: self.table_bytes.min(left), ..self }
    }
}
