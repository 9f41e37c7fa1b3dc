//! The targets of jobs, and the keys under which jobs are stored.
//!
//! A key is `app||NAMESPACE||APP_ID||NAME` for the job of an app, and
//! `actorreminder||NAMESPACE||ACTOR_TYPE||ACTOR_ID||NAME` for a reminder.

use std::sync::Arc;

/// Size limit of a key in bytes, as in upstream.
pub const MAX_KEY_LENGTH: usize = 512;

/// Separates the parts of a key. Job names and actor ids may contain it too, so splitting a key does not reliably
/// recover them.
const SEPARATOR: &str = "||";

/// Extracts the namespace from a key or a key prefix. This relies on the namespace not containing the separator, which
/// holds for every Kubernetes namespace.
pub(in crate::core) fn namespace(key: &str) -> &str {
    key.split(SEPARATOR).nth(1).unwrap_or_default()
}

/// Which sidecars of a namespace may get a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Recipients {
    /// The sidecars of the app with this id.
    App(Arc<str>),
    /// The sidecars that host this actor type, whatever their app.
    ActorType(Arc<str>),
}

/// The group of sidecars that may get a job: those of one app, or the hosts of one actor type, in one namespace. Queues
/// and quotas are kept per destination.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Destination {
    pub namespace: Arc<str>,
    pub recipients: Recipients,
}

/// The app or the actor that a job is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Target {
    pub destination: Destination,
    /// Id of the actor; empty for jobs of an app.
    pub actor_id: Arc<str>,
}

/// Why a name is invalid. The texts are upstream's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// The whole key, of which the name is only the end, exceeds `MAX_KEY_LENGTH`.
    #[error("job name is invalid {0:?}: must be at most {longest} characters", longest = MAX_KEY_LENGTH)]
    TooLong(String),
    /// The key contains a character that is a delimiter in paths or URLs.
    #[error("job name is invalid {0:?}: must not contain '/', '\\', '#' or '?'")]
    Forbidden(String),
    #[error("job name is invalid {0:?}: must not contain control characters")]
    Control(String),
}

impl Destination {
    /// The common prefix of the keys of all jobs for this destination.
    pub fn prefix(&self) -> String {
        let (kind, name) = match &self.recipients {
            Recipients::App(id) => ("app", id),
            Recipients::ActorType(name) => ("actorreminder", name),
        };
        [kind, &*self.namespace, &**name, ""].join(SEPARATOR)
    }
}

impl Target {
    /// Parses a target from the start of a key. The key always begins with the result's prefix, but the result differs
    /// from the job's real target if the actor type or id contains the separator.
    pub(in crate::core) fn before(key: &str) -> Option<Self> {
        let mut parts = key.split(SEPARATOR);
        let (kind, namespace, name) = (parts.next()?, parts.next()?.into(), parts.next()?.into());
        let (recipients, actor_id) = match kind {
            "app" => (Recipients::App(name), Arc::default()),
            _ => (Recipients::ActorType(name), parts.next()?.into()),
        };
        Some(Self { destination: Destination { namespace, recipients }, actor_id })
            .filter(|it| key.starts_with(&it.prefix()))
    }

    /// The common prefix of the keys of this target's jobs. A key is this prefix followed by the job's name.
    pub fn prefix(&self) -> String {
        match self.destination.recipients {
            Recipients::App(_) => self.destination.prefix(),
            Recipients::ActorType(_) => self.destination.prefix() + &self.actor_id + SEPARATOR,
        }
    }

    /// The key of the job with this name.
    pub fn key(&self, name: &str) -> Result<Arc<str>, InvalidName> {
        let key = self.prefix() + name;
        if key.len() > MAX_KEY_LENGTH {
            return Err(InvalidName::TooLong(key));
        }
        if key.contains(['/', '\\', '#', '?']) {
            return Err(InvalidName::Forbidden(key));
        }
        if key.contains(char::is_control) {
            return Err(InvalidName::Control(key));
        }
        Ok(key.into())
    }
}
