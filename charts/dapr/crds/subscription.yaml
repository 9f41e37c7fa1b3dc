---
# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: subscriptions.dapr.io
  labels:
    app.kubernetes.io/part-of: dapr
spec:
  group: dapr.io
  names:
    kind: Subscription
    listKind: SubscriptionList
    plural: subscriptions
    singular: subscription
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.pubsubname
      name: Pubsub
      type: string
    - jsonPath: .spec.topic
      name: Topic
      type: string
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
        description: A topic and the path that receives its events.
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
            description: App IDs that subscribe; empty means every app of the namespace.
            items:
              type: string
            type: array
          spec:
            description: Topic and path.
            properties:
              bulkSubscribe:
                description: Delivery of several messages at once.
                properties:
                  enabled:
                    description: Whether several messages are delivered at once.
                    type: boolean
                  maxAwaitDurationMs:
                    description: Longest wait for further messages, in milliseconds.
                    format: int32
                    type: integer
                  maxMessagesCount:
                    description: Largest number of messages in one delivery.
                    format: int32
                    type: integer
                required:
                - enabled
                type: object
              deadLetterTopic:
                description: Topic for events that cannot be delivered.
                type: string
              metadata:
                additionalProperties:
                  type: string
                description: Settings of the subscription.
                type: object
              pubsubname:
                description: Name of the pub/sub component.
                type: string
              route:
                description: Path of the app.
                type: string
              topic:
                description: Name of the topic.
                type: string
            required:
            - pubsubname
            - route
            - topic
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
    storage: false
    subresources:
      status: {}
  - additionalPrinterColumns:
    - jsonPath: .spec.pubsubname
      name: Pubsub
      type: string
    - jsonPath: .spec.topic
      name: Topic
      type: string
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
    name: v2alpha1
    schema:
      openAPIV3Schema:
        description: A topic and the paths that receive its events.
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
            description: App IDs that subscribe; empty means every app of the namespace.
            items:
              type: string
            type: array
          spec:
            description: Topic and paths.
            properties:
              bulkSubscribe:
                description: Delivery of several messages at once.
                properties:
                  enabled:
                    description: Whether several messages are delivered at once.
                    type: boolean
                  maxAwaitDurationMs:
                    description: Longest wait for further messages, in milliseconds.
                    format: int32
                    type: integer
                  maxMessagesCount:
                    description: Largest number of messages in one delivery.
                    format: int32
                    type: integer
                required:
                - enabled
                type: object
              deadLetterTopic:
                description: Topic for events that cannot be delivered.
                type: string
              metadata:
                additionalProperties:
                  type: string
                description: Settings of the subscription.
                type: object
              pubsubname:
                description: Name of the pub/sub component.
                type: string
              route:
                description: Short form of `routes.default`.
                type: string
              routes:
                description: Paths of the app.
                properties:
                  default:
                    description: Path for events that match no rule.
                    type: string
                  rules:
                    description: Rules, tried in this order.
                    items:
                      description: A condition, and the path for events that meet it.
                      properties:
                        match:
                          description: CEL expression over `event`; empty always matches.
                          type: string
                        path:
                          description: Path of the app.
                          type: string
                      required:
                      - match
                      - path
                      type: object
                    type: array
                type: object
              scopes:
                description: Short form of the top-level `scopes`.
                items:
                  type: string
                type: array
              topic:
                description: Name of the topic.
                type: string
            required:
            - pubsubname
            - topic
            type: object
            x-kubernetes-validations:
            - message: routes is required (or its short form route)
              rule: has(self.routes) || has(self.route)
            - message: 'route and routes.default differ: they mean the same, so set one of them'
              rule: '!has(self.route) || !has(self.routes) || !has(self.routes.default) || self.route == self.routes.default'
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
        x-kubernetes-validations:
        - message: 'spec.scopes and scopes differ: they mean the same, so set one of them'
          rule: '!has(self.spec) || !has(self.spec.scopes) || !has(self.scopes) || self.spec.scopes == self.scopes'
    served: true
    storage: true
    subresources:
      status: {}
  conversion:
    strategy: Webhook
    webhook:
      clientConfig:
        service:
          namespace: dapr-system
          name: dapr-webhook
          path: /convert
      conversionReviewVersions:
      - v1
      - v2alpha1
