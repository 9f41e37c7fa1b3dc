//! Targets of jobs, and the keys under which jobs are stored.

use std::sync::Arc;

/// Size limit of a key in bytes, as in upstream.
pub const MAX_KEY_LENGTH: usize = 512;

/// Separates the parts of a key. Names and actor ids may contain it, so they are never split off at it.
const SEPARATOR: &str = "||";

/// The namespace in a key or a prefix of keys. No namespace contains the separator.
pub(in crate::core) fn namespace(key: &str) -> &str {
    key.split(SEPARATOR).nth(1).unwrap_or_default()
}

/// Which sidecars of a namespace may get a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Recipients {
    /// Those of this app.
    App(Arc<str>),
    /// Those that host this actor type, of any app.
    ActorType(Arc<str>),
}

/// The sidecars that may get a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Audience {
    pub namespace: Arc<str>,
    pub recipients: Recipients,
}

/// The app or the actor that a job is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub audience: Audience,
    /// Id of the actor; empty for jobs of an app.
    pub actor_id: Arc<str>,
}

/// Why a name is invalid. The texts are upstream's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// The limit is that of the whole key.
    #[error("job name is invalid {0:?}: must be at most {longest} characters", longest = MAX_KEY_LENGTH)]
    TooLong(String),
    /// These characters end a part of a path or URL.
    #[error("job name is invalid {0:?}: must not contain '/', '\\', '#' or '?'")]
    Forbidden(String),
    #[error("job name is invalid {0:?}: must not contain control characters")]
    Control(String),
}

impl Audience {
    /// Common prefix of the keys of all its jobs.
    pub fn prefix(&self) -> String {
        let (kind, name) = match &self.recipients {
            Recipients::App(id) => ("app", id),
            Recipients::ActorType(name) => ("actorreminder", name),
        };
        [kind, &*self.namespace, &**name, ""].join(SEPARATOR)
    }
}

impl Target {
    /// A target whose prefix the key has. It is not the job's own if its actor type or id contains the separator.
    pub(in crate::core) fn before(key: &str) -> Option<Self> {
        let mut parts = key.split(SEPARATOR);
        let (kind, namespace, name) = (parts.next()?, parts.next()?.into(), parts.next()?.into());
        let (recipients, actor_id) = match kind {
            "app" => (Recipients::App(name), Arc::default()),
            _ => (Recipients::ActorType(name), parts.next()?.into()),
        };
        Some(Self { audience: Audience { namespace, recipients }, actor_id }).filter(|it| key.starts_with(&it.prefix()))
    }

    /// Common prefix of the keys of its jobs. The name follows.
    pub fn prefix(&self) -> String {
        match self.audience.recipients {
            Recipients::App(_) => self.audience.prefix(),
            Recipients::ActorType(_) => self.audience.prefix() + &self.actor_id + SEPARATOR,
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
