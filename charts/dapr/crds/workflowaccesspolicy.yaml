---
# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: workflowaccesspolicies.dapr.io
  labels:
    app.kubernetes.io/part-of: dapr
spec:
  group: dapr.io
  names:
    kind: WorkflowAccessPolicy
    listKind: WorkflowAccessPolicyList
    plural: workflowaccesspolicies
    singular: workflowaccesspolicy
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.conditions[0].status
      name: Valid
      type: string
    - jsonPath: .status.sidecarsInScope
      name: Sidecars-in-scope
      type: integer
    - jsonPath: .status.conditions[0].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[0].message
      name: Message
      type: string
      priority: 1
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Grants apps the use of workflows and activities of the apps in `scopes`.
        properties:
          apiVersion:
            description: Group and version of the object.
            type: string
          kind:
            description: Kind of the object.
            type: string
          metadata:
            type: object
          scopes:
            description: App IDs that enforce it; empty means every app of the namespace.
            items:
              type: string
            type: array
          spec:
            description: The grants; without any, every other app is denied.
            properties:
              rules:
                description: Each rule grants; a call that no rule grants is denied.
                items:
                  description: Grants callers the use of workflows and activities.
                  properties:
                    activities:
                      description: Activities that the callers may schedule.
                      items:
                        description: Activities with a matching name.
                        properties:
                          name:
                            description: Name or glob.
                            maxLength: 256
                            minLength: 1
                            type: string
                          requires:
                            description: Events that the caller's signed history must contain, in this order. Sidecars before 1.19 cannot check them, so the operator does not send them this entry.
                            items:
                              description: An event in the history that a caller passes on.
                              properties:
                                appID:
                                  description: App ID of the app in whose history it happened.
                                  maxLength: 256
                                  minLength: 1
                                  type: string
                                eventType:
                                  description: What happened.
                                  enum:
                                  - activity.started
                                  - activity.completed
                                  - workflow.started
                                  - workflow.completed
                                  - event.raised
                                  type: string
                                name:
                                  description: Name of the activity, the child workflow or the external event.
                                  maxLength: 256
                                  minLength: 1
                                  type: string
                              required:
                              - appID
                              - eventType
                              - name
                              type: object
                            maxItems: 20
                            type: array
                        required:
                        - name
                        type: object
                      maxItems: 100
                      type: array
                    callers:
                      description: Apps that the rule applies to.
                      items:
                        description: A calling app.
                        properties:
                          appID:
                            description: App ID of the caller.
                            maxLength: 256
                            minLength: 1
                            type: string
                        required:
                        - appID
                        type: object
                      maxItems: 100
                      minItems: 1
                      type: array
                    workflows:
                      description: Workflows, and the operations that the callers may use.
                      items:
                        description: Operations on workflows with a matching name.
                        properties:
                          name:
                            description: Name or glob.
                            maxLength: 256
                            minLength: 1
                            type: string
                          operations:
                            description: Operations that the callers may use.
                            items:
                              enum:
                              - schedule
                              - terminate
                              - raise
                              - pause
                              - resume
                              - purge
                              - get
                              - rerun
                              type: string
                            maxItems: 8
                            minItems: 1
                            type: array
                            x-kubernetes-list-type: set
                          requires:
                            description: Events that the caller's signed history must contain, in this order. Only with the one operation `schedule`. Sidecars before 1.19 cannot check them, so the operator does not send them this entry.
                            items:
                              description: An event in the history that a caller passes on.
                              properties:
                                appID:
                                  description: App ID of the app in whose history it happened.
                                  maxLength: 256
                                  minLength: 1
                                  type: string
                                eventType:
                                  description: What happened.
                                  enum:
                                  - activity.started
                                  - activity.completed
                                  - workflow.started
                                  - workflow.completed
                                  - event.raised
                                  type: string
                                name:
                                  description: Name of the activity, the child workflow or the external event.
                                  maxLength: 256
                                  minLength: 1
                                  type: string
                              required:
                              - appID
                              - eventType
                              - name
                              type: object
                            maxItems: 20
                            type: array
                        required:
                        - name
                        - operations
                        type: object
                        x-kubernetes-validations:
                        - message: requires is only valid when the rule's only operation is 'schedule'
                          rule: '!has(self.requires) || size(self.requires) == 0 || (size(self.operations) == 1 && self.operations[0] == ''schedule'')'
                      maxItems: 100
                      type: array
                  required:
                  - callers
                  type: object
                  x-kubernetes-validations:
                  - message: at least one of workflows or activities must contain a rule
                    rule: (has(self.workflows) && size(self.workflows) > 0) || (has(self.activities) && size(self.activities) > 0)
                maxItems: 100
                type: array
            type: object
          status:
            description: Written by the operator, and not sent to sidecars.
            properties:
              conditions:
                description: What the operator has found. Sidecars do not report whether they could load the resource.
                items:
                  properties:
                    lastTransitionTime:
                      description: When the status last changed.
                      type: string
                    message:
                      description: The problems, each with its fix.
                      type: string
                    observedGeneration:
                      description: The generation that was checked.
                      type: integer
                    reason:
                      description: The worst problem, or `Valid`.
                      type: string
                    status:
                      description: '`False` if the resource does not work as it is written.'
                      type: string
                    type:
                      description: '`Valid` or `Ready`.'
                      type: string
                  type: object
                type: array
              sidecarsInScope:
                description: Number of pods with an injected sidecar for which the resource is meant.
                type: integer
            type: object
        type: object
    served: true
    storage: true
    subresources:
      status: {}
