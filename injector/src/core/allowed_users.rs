//! Decides which users' pods get sidecars: those that well-known controllers, configured service accounts or cluster
//! administrators create.

use super::glob::{BadPattern, Glob};

/// Controllers whose pods get sidecars in every cluster, as `namespace:name`.
const BUILT_IN: [&str; 10] = [
    "kube-system:replicaset-controller",
    "kube-system:replication-controller",
    "kube-system:deployment-controller",
    "kube-system:cronjob-controller",
    "kube-system:job-controller",
    "kube-system:statefulset-controller",
    "kube-system:daemon-set-controller",
    "openshift-operator-lifecycle-manager:olm-operator-serviceaccount",
    "tekton-pipelines:tekton-pipelines-controller",
    "mirrord:mirrord-operator",
];

/// The user that creates the pods of all built-in controllers if kube-controller-manager does not use a service account
/// for each.
const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";
const ACCOUNT_PREFIX: &str = "system:serviceaccount:";

/// The user of an admission request.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(default)]
pub struct UserInfo {
    /// `system:serviceaccount:<namespace>:<name>` for service accounts.
    pub username: Option<String>,
    pub groups: Option<Vec<Group>>,
}

/// A group of the user. The names of other groups are not stored, because a forged review could list a million of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
pub enum Group {
    /// The cluster administrators, who are always allowed.
    #[serde(rename = "system:masters")]
    Masters,
    #[serde(other)]
    Other,
}

impl UserInfo {
    /// The user's service account as `namespace:name`. `None` if the user is not a service account.
    pub fn service_account(&self) -> Option<&str> {
        self.username.as_deref()?.strip_prefix(ACCOUNT_PREFIX)
    }
}

#[derive(Debug, Clone)]
pub struct AllowedUsers {
    patterns: Vec<AccountPattern>,
}

/// A pattern that matches service accounts, written `namespace:name`. Each half is a glob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountPattern {
    namespace: Glob,
    name: Glob,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("invalid pattern {pattern:?}, must contain exactly one ':' separating namespace and name")]
    Colons { pattern: String },
    /// Both halves are empty.
    #[error("namespace and name patterns cannot both be empty")]
    Empty,
    /// One half is an invalid glob.
    #[error("invalid {half} pattern {pattern:?}")]
    Glob {
        /// `namespace` or `service account`.
        half: &'static str,
        pattern: String,
        source: BadPattern,
    },
}

impl AccountPattern {
    /// Reads a comma-separated list, and skips empty entries.
    pub fn parse_list(list: &str) -> Result<Vec<Self>, PatternError> {
        list.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(Self::parse).collect()
    }

    fn parse(pattern: &str) -> Result<Self, PatternError> {
        let colons = || PatternError::Colons { pattern: pattern.to_owned() };
        let (namespace, name) = pattern.split_once(':').ok_or_else(colons)?;
        if name.contains(':') {
            return Err(colons());
        }
        let (namespace, name) = (namespace.trim(), name.trim());
        if namespace.is_empty() && name.is_empty() {
            return Err(PatternError::Empty);
        }
        let glob = |half, text: &str| {
            Glob::parse(text).map_err(|source| PatternError::Glob { half, pattern: text.to_owned(), source })
        };
        Ok(Self { namespace: glob("namespace", namespace)?, name: glob("service account", name)? })
    }

    pub fn matches(&self, namespace: &str, name: &str) -> bool {
        self.namespace.matches(namespace) && self.name.matches(name)
    }
}

impl AllowedUsers {
    /// Allows the service accounts that match `patterns`, in addition to the built-in controllers.
    #[expect(clippy::missing_panics_doc, reason = "the built-in patterns are constants that a test parses")]
    pub fn new(patterns: Vec<AccountPattern>) -> Self {
        let built_in = BUILT_IN.iter().map(|pattern| {
            AccountPattern::parse(pattern).expect("the built-in patterns are well-formed: a test parses them")
        });
        Self { patterns: built_in.chain(patterns).collect() }
    }

    pub fn contains(&self, user: &UserInfo) -> bool {
        user.service_account().is_some_and(|account| self.has_account(account))
            || user.username.as_deref() == Some(CONTROLLER_MANAGER)
            || user.groups.iter().flatten().any(|group| *group == Group::Masters)
    }

    fn has_account(&self, account: &str) -> bool {
        let mut parts = account.split(':');
        let (Some(namespace), Some(name)) = (parts.next(), parts.next()) else {
            return false;
        };
        self.patterns.iter().any(|pattern| pattern.matches(namespace, name))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn account(name: &str) -> UserInfo {
        UserInfo { username: Some(format!("{ACCOUNT_PREFIX}{name}")), ..UserInfo::default() }
    }

    fn allowed(list: &str) -> AllowedUsers {
        AllowedUsers::new(AccountPattern::parse_list(list).unwrap())
    }

    #[test]
    fn built_in_controllers_stay_allowed_whatever_is_added() {
        for allowed in [allowed(""), allowed("a:b"), allowed("*:*")] {
            for built_in in BUILT_IN {
                assert!(allowed.contains(&account(built_in)), "{built_in}");
            }
        }
        assert!(!allowed("a:b").contains(&account("kube-system:deployment-controller-extra")));
        assert!(allowed("*:*").contains(&account("any:one")));
    }

    #[test]
    fn both_halves_may_have_patterns() {
        let allowed = allowed(" argo* : app-[0-9]? ,,flux:*,:x, ns : exact ");
        for yes in ["argocd:app-1x", "argo:app-9z", "flux:any", "ns:exact", "flux:any:extra"] {
            assert!(allowed.contains(&account(yes)), "{yes}");
        }
        for no in ["argocd:app-x1", "xargo:app-1x", "flux2:any", "ns:exactly", "other:x", "flux"] {
            assert!(!allowed.contains(&account(no)), "{no}");
        }
        let nobody = UserInfo::default();
        assert!(!allowed.contains(&nobody));
        let user = UserInfo { username: Some("flux:any".to_owned()), ..UserInfo::default() };
        assert!(!allowed.contains(&user));
    }

    #[test]
    fn cluster_administrators_are_allowed() {
        let member = |group| serde_json::from_value::<UserInfo>(json!({"groups": ["a", group]})).unwrap();
        assert!(allowed("").contains(&member("system:masters")));
        assert!(!allowed("").contains(&member("system:kubelet")));
    }

    #[test]
    fn a_controller_manager_with_one_identity_is_allowed() {
        let user = |name: &str| UserInfo { username: Some(name.to_owned()), groups: None };
        assert!(allowed("").contains(&user("system:kube-controller-manager")));
        assert!(!allowed("").contains(&user("system:kube-scheduler")));
    }

    #[test]
    fn invalid_patterns_are_refused() {
        let error = |list| AccountPattern::parse_list(list).unwrap_err();
        assert!(matches!(error("noColon"), PatternError::Colons { .. }));
        assert!(matches!(error("a:b:c"), PatternError::Colons { .. }));
        assert_eq!(error(" : "), PatternError::Empty);
        assert!(matches!(error("a:b,[:x"), PatternError::Glob { half: "namespace", .. }));
        assert!(matches!(error("a:["), PatternError::Glob { half: "service account", .. }));
        assert_eq!(AccountPattern::parse_list(" , ").unwrap(), []);
    }
}
