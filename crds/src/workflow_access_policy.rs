//! WorkflowAccessPolicy: which operations an app may perform on the workflows and activities of other apps.

use crate::declare::{declare, resource, texts};

/// Max number of entries in each of the lists `rules`, `callers`, `workflows` and `activities`.
pub const MAX_ENTRIES: usize = 100;
/// Max number of entries in a list `requires`.
pub const MAX_REQUIRED_EVENTS: usize = 20;
/// Max number of characters in a name or an app ID.
pub const MAX_NAME: usize = 256;

resource! {
    kind = "WorkflowAccessPolicy", version = "v1alpha1", plural = "workflowaccesspolicies";

    /// Grants apps the use of workflows and activities of the apps in `scopes`.
    pub struct WorkflowAccessPolicy {
        /// The grants; without any, every other app is denied.
        pub spec: Option<WorkflowAccessPolicySpec> = ("spec", Zero),
        /// App IDs that enforce it; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// The grants.
    pub struct WorkflowAccessPolicySpec {
        /// Each rule grants; a call that no rule grants is denied.
        #[schemars(length(max = MAX_ENTRIES))]
        pub rules: Option<Vec<Rule>> = ("rules", OmitZero),
    }

    /// Grants callers the use of workflows and activities.
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "(has(self.workflows) && size(self.workflows) > 0) || (has(self.activities) && size(self.activities) > 0)",
        "message": "at least one of workflows or activities must contain a rule",
    }]))]
    pub struct Rule {
        /// Apps that the rule applies to.
        #[schemars(length(min = 1, max = MAX_ENTRIES))]
        pub callers: Vec<Caller> = ("callers", Null),
        /// Workflows, and the operations that the callers may use.
        #[schemars(length(max = MAX_ENTRIES))]
        pub workflows: Option<Vec<WorkflowRule>> = ("workflows", OmitZero),
        /// Activities that the callers may schedule.
        #[schemars(length(max = MAX_ENTRIES))]
        pub activities: Option<Vec<ActivityRule>> = ("activities", OmitZero),
    }

    /// A calling app.
    pub struct Caller {
        /// App ID of the caller.
        #[schemars(length(min = 1, max = MAX_NAME))]
        pub app_id: String = ("appID", Zero),
    }

    /// Operations on workflows with a matching name.
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "!has(self.requires) || size(self.requires) == 0 || \
                 (size(self.operations) == 1 && self.operations[0] == 'schedule')",
        "message": "requires is only valid when the rule's only operation is 'schedule'",
    }]))]
    pub struct WorkflowRule {
        /// Name or glob.
        #[schemars(length(min = 1, max = MAX_NAME))]
        pub name: String = ("name", Zero),
        /// Operations that the callers may use.
        #[schemars(length(min = 1, max = Operation::TEXTS.len()), extend("x-kubernetes-list-type" = "set"))]
        pub operations: Vec<Operation> = ("operations", Null),
        /// Events that the caller's signed history must contain, in this order. Only with the one operation `schedule`.
        /// Sidecars before 1.19 cannot check them, so the operator does not send them this entry.
        #[schemars(length(max = MAX_REQUIRED_EVENTS))]
        pub requires: Option<Vec<RequiredEvent>> = ("requires", OmitZero),
    }

    /// Activities with a matching name.
    pub struct ActivityRule {
        /// Name or glob.
        #[schemars(length(min = 1, max = MAX_NAME))]
        pub name: String = ("name", Zero),
        /// Events that the caller's signed history must contain, in this order.
        /// Sidecars before 1.19 cannot check them, so the operator does not send them this entry.
        #[schemars(length(max = MAX_REQUIRED_EVENTS))]
        pub requires: Option<Vec<RequiredEvent>> = ("requires", OmitZero),
    }

    /// An event in the history that a caller passes on.
    pub struct RequiredEvent {
        /// What happened.
        pub event_type: EventType = ("eventType", Zero),
        /// Name of the activity, the child workflow or the external event.
        #[schemars(length(min = 1, max = MAX_NAME))]
        pub name: String = ("name", Zero),
        /// App ID of the app in whose history it happened.
        #[schemars(length(min = 1, max = MAX_NAME))]
        pub app_id: String = ("appID", Zero),
    }
}

texts! {
    /// What can happen in the history of a workflow.
    EventType {
        /// An activity was scheduled.
        ActivityStarted = "activity.started",
        /// An activity completed.
        ActivityCompleted = "activity.completed",
        /// A child workflow was created.
        WorkflowStarted = "workflow.started",
        /// A child workflow completed.
        WorkflowCompleted = "workflow.completed",
        /// An external event was raised.
        EventRaised = "event.raised",
    }
}

texts! {
    /// What can be done with a workflow.
    Operation {
        /// Start one.
        Schedule = "schedule",
        /// End one.
        Terminate = "terminate",
        /// Raise an event.
        Raise = "raise",
        /// Hold one.
        Pause = "pause",
        /// Continue one.
        Resume = "resume",
        /// Delete its state.
        Purge = "purge",
        /// Read its state.
        Get = "get",
        /// Run one again from a step.
        Rerun = "rerun",
    }
}
