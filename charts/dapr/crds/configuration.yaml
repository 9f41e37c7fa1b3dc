---
# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: configurations.dapr.io
  labels:
    app.kubernetes.io/part-of: dapr
spec:
  group: dapr.io
  names:
    kind: Configuration
    listKind: ConfigurationList
    plural: configurations
    singular: configuration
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
        description: Settings of sidecars.
        properties:
          apiVersion:
            description: Group and version of the object.
            type: string
          kind:
            description: Kind of the object.
            type: string
          metadata:
            type: object
          spec:
            description: Settings by subject.
            properties:
              accessControl:
                description: Which apps may invoke the app.
                properties:
                  defaultAction:
                    description: '`allow` or `deny` where no policy applies.'
                    type: string
                  policies:
                    description: Rules by calling app.
                    items:
                      description: What a calling app may invoke. Sidecars do not start without `trustDomain` and `namespace`.
                      properties:
                        appId:
                          description: App ID of the caller.
                          type: string
                        defaultAction:
                          description: '`allow` or `deny` where no operation applies.'
                          type: string
                        namespace:
                          description: Namespace of the caller.
                          type: string
                        operations:
                          description: Rules by path.
                          items:
                            description: Whether a path may be called.
                            properties:
                              action:
                                description: '`allow` or `deny`.'
                                type: string
                              httpVerb:
                                description: Verbs in upper case, or `*`.
                                items:
                                  type: string
                                type: array
                              name:
                                description: Path, with wildcards.
                                type: string
                            required:
                            - action
                            - name
                            type: object
                          type: array
                        trustDomain:
                          description: Trust domain of the caller.
                          type: string
                      required:
                      - appId
                      type: object
                    type: array
                  trustDomain:
                    description: Trust domain of the apps with this Configuration.
                    type: string
                type: object
              api:
                description: Which APIs the sidecar offers.
                properties:
                  allowed:
                    description: APIs that the sidecar offers. If there are none of a protocol, it offers all of that protocol.
                    items:
                      description: An API of the sidecar.
                      properties:
                        name:
                          description: Name of the API.
                          type: string
                        protocol:
                          description: '`http` or `grpc`.'
                          type: string
                        version:
                          description: Version of the API.
                          type: string
                      required:
                      - name
                      - version
                      type: object
                    type: array
                  denied:
                    description: APIs that the sidecar does not offer.
                    items:
                      description: An API of the sidecar.
                      properties:
                        name:
                          description: Name of the API.
                          type: string
                        protocol:
                          description: '`http` or `grpc`.'
                          type: string
                        version:
                          description: Version of the API.
                          type: string
                      required:
                      - name
                      - version
                      type: object
                    type: array
                type: object
              appHttpPipeline:
                description: Middleware of calls to the app.
                properties:
                  handlers:
                    description: Middleware, in the order in which calls pass it.
                    items:
                      description: One middleware of a chain.
                      properties:
                        name:
                          description: Name of the component.
                          type: string
                        selector:
                          description: Targets that the middleware applies to.
                          properties:
                            fields:
                              description: Fields that must match.
                              items:
                                description: A field and its value.
                                properties:
                                  field:
                                    description: Name of the field.
                                    type: string
                                  value:
                                    description: Value that the field must have.
                                    type: string
                                required:
                                - field
                                - value
                                type: object
                              type: array
                          required:
                          - fields
                          type: object
                        type:
                          description: Type of the component.
                          type: string
                      required:
                      - name
                      - type
                      type: object
                    type: array
                required:
                - handlers
                type: object
              components:
                description: Which components may be loaded.
                properties:
                  deny:
                    description: Component types that may not be loaded, with or without a version.
                    items:
                      type: string
                    type: array
                type: object
              features:
                description: Preview features.
                items:
                  description: A preview feature.
                  properties:
                    enabled:
                      description: Whether the feature is enabled.
                      type: boolean
                    name:
                      description: Name of the feature.
                      type: string
                  required:
                  - enabled
                  - name
                  type: object
                type: array
              httpPipeline:
                description: Middleware of calls to the sidecar.
                properties:
                  handlers:
                    description: Middleware, in the order in which calls pass it.
                    items:
                      description: One middleware of a chain.
                      properties:
                        name:
                          description: Name of the component.
                          type: string
                        selector:
                          description: Targets that the middleware applies to.
                          properties:
                            fields:
                              description: Fields that must match.
                              items:
                                description: A field and its value.
                                properties:
                                  field:
                                    description: Name of the field.
                                    type: string
                                  value:
                                    description: Value that the field must have.
                                    type: string
                                required:
                                - field
                                - value
                                type: object
                              type: array
                          required:
                          - fields
                          type: object
                        type:
                          description: Type of the component.
                          type: string
                      required:
                      - name
                      - type
                      type: object
                    type: array
                required:
                - handlers
                type: object
              logging:
                description: What the sidecar logs.
                properties:
                  apiLogging:
                    description: Logging of API calls.
                    properties:
                      enabled:
                        description: Whether calls are logged.
                        type: boolean
                      obfuscateURLs:
                        description: Whether routes are logged in place of paths.
                        type: boolean
                      omitHealthChecks:
                        description: Whether health checks are left out.
                        type: boolean
                    type: object
                type: object
              metric:
                default:
                  enabled: true
                description: Metrics; what `metrics` sets wins.
                properties:
                  enabled:
                    description: Whether sidecars serve metrics.
                    type: boolean
                  http:
                    description: Metrics of the HTTP server.
                    properties:
                      excludeVerbs:
                        description: Whether verbs are left out of labels.
                        type: boolean
                      increasedCardinality:
                        description: Whether paths are labels.
                        type: boolean
                      pathMatching:
                        description: Path patterns that become labels.
                        items:
                          type: string
                        type: array
                    type: object
                  latencyDistributionBuckets:
                    description: Bounds of latency histograms, in milliseconds.
                    items:
                      type: integer
                    type: array
                  recordErrorCodes:
                    description: Whether error codes are counted.
                    type: boolean
                  rules:
                    description: Rewrites of labels.
                    items:
                      description: Rewrites of one metric's labels.
                      properties:
                        labels:
                          description: Labels to rewrite.
                          items:
                            description: Rewrites of one label.
                            properties:
                              name:
                                description: Name of the label.
                                type: string
                              regex:
                                additionalProperties:
                                  type: string
                                description: Regular expressions, by the text that replaces what they match.
                                type: object
                            required:
                            - name
                            - regex
                            type: object
                          type: array
                        name:
                          description: Name of the metric.
                          type: string
                      required:
                      - labels
                      - name
                      type: object
                    type: array
                  workflow:
                    description: Metrics of workflows and activities. Sidecars before 1.19 ignore it.
                    properties:
                      latencyDistributionBuckets:
                        description: Bounds of the histograms of their latency. If there are none, those of all other histograms apply.
                        items:
                          type: integer
                        type: array
                      latencyDistributionUnits:
                        description: Unit of these bounds (a Go duration; 1ms when unset).
                        type: string
                    type: object
                required:
                - enabled
                type: object
              metrics:
                default:
                  enabled: true
                description: 'Metrics. To switch them off, set `enabled: false` here: the default of this field would win over `metric`.'
                properties:
                  enabled:
                    description: Whether sidecars serve metrics.
                    type: boolean
                  http:
                    description: Metrics of the HTTP server.
                    properties:
                      excludeVerbs:
                        description: Whether verbs are left out of labels.
                        type: boolean
                      increasedCardinality:
                        description: Whether paths are labels.
                        type: boolean
                      pathMatching:
                        description: Path patterns that become labels.
                        items:
                          type: string
                        type: array
                    type: object
                  latencyDistributionBuckets:
                    description: Bounds of latency histograms, in milliseconds.
                    items:
                      type: integer
                    type: array
                  recordErrorCodes:
                    description: Whether error codes are counted.
                    type: boolean
                  rules:
                    description: Rewrites of labels.
                    items:
                      description: Rewrites of one metric's labels.
                      properties:
                        labels:
                          description: Labels to rewrite.
                          items:
                            description: Rewrites of one label.
                            properties:
                              name:
                                description: Name of the label.
                                type: string
                              regex:
                                additionalProperties:
                                  type: string
                                description: Regular expressions, by the text that replaces what they match.
                                type: object
                            required:
                            - name
                            - regex
                            type: object
                          type: array
                        name:
                          description: Name of the metric.
                          type: string
                      required:
                      - labels
                      - name
                      type: object
                    type: array
                  workflow:
                    description: Metrics of workflows and activities. Sidecars before 1.19 ignore it.
                    properties:
                      latencyDistributionBuckets:
                        description: Bounds of the histograms of their latency. If there are none, those of all other histograms apply.
                        items:
                          type: integer
                        type: array
                      latencyDistributionUnits:
                        description: Unit of these bounds (a Go duration; 1ms when unset).
                        type: string
                    type: object
                required:
                - enabled
                type: object
              mtls:
                description: Mutual TLS; read from the control plane's Configuration only.
                properties:
                  allowedClockSkew:
                    description: How far clocks may differ (a Go duration).
                    type: string
                  controlPlaneTrustDomain:
                    description: Trust domain of the control plane.
                    type: string
                  enabled:
                    description: Whether sidecars use mutual TLS among each other.
                    type: boolean
                  sentryAddress:
                    description: Host and port of sentry.
                    type: string
                  tokenValidators:
                    description: Further kinds of tokens that sentry accepts.
                    items:
                      description: A kind of token that sentry accepts.
                      properties:
                        name:
                          description: Kind of the token.
                          enum:
                          - jwks
                          type: string
                        options:
                          description: Settings of the validator.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      required:
                      - name
                      type: object
                    type: array
                  workloadCertTTL:
                    description: Lifetime of a certificate (a Go duration).
                    type: string
                required:
                - controlPlaneTrustDomain
                - enabled
                - sentryAddress
                type: object
              nameResolution:
                description: How app IDs become addresses.
                properties:
                  component:
                    description: Name of the resolver.
                    type: string
                  configuration:
                    description: Settings of the resolver.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  version:
                    description: Version of the resolver.
                    type: string
                required:
                - component
                - configuration
                - version
                type: object
              secrets:
                description: Which secrets the app may read.
                properties:
                  scopes:
                    description: Rules by secret store.
                    items:
                      description: Which secrets of a store the app may read.
                      properties:
                        allowedSecrets:
                          description: If set, the app may read only these secrets.
                          items:
                            type: string
                          type: array
                        defaultAccess:
                          description: '`allow` (the default) or `deny`.'
                          type: string
                        deniedSecrets:
                          description: Secrets that the app may not read.
                          items:
                            type: string
                          type: array
                        storeName:
                          description: Name of the secret store.
                          type: string
                      required:
                      - storeName
                      type: object
                    type: array
                required:
                - scopes
                type: object
              tracing:
                description: Distributed tracing.
                properties:
                  otel:
                    description: OpenTelemetry collector.
                    properties:
                      endpointAddress:
                        description: Host and port of the collector.
                        type: string
                      headers:
                        description: Headers of every export. Sidecars before 1.17 do not start with it.
                        items:
                          description: 'A named value: given in place, or taken from a secret or an environment variable.'
                          properties:
                            envRef:
                              description: Environment variable of the sidecar that holds the value.
                              type: string
                            name:
                              description: Name of the property.
                              type: string
                            secretKeyRef:
                              description: Secret that holds the value; it wins over `value`.
                              properties:
                                key:
                                  description: Key within the secret; empty means the name of the secret.
                                  type: string
                                name:
                                  description: Name of the secret.
                                  type: string
                              required:
                              - name
                              type: object
                            value:
                              description: Value of the property, in plain text.
                              x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          type: object
                        type: array
                      isSecure:
                        description: Whether the connection uses TLS.
                        type: boolean
                      protocol:
                        description: '`http` or `grpc`.'
                        type: string
                      timeout:
                        description: How long an export may take (a Go duration). Sidecars before 1.17 do not start with it.
                        type: string
                    required:
                    - endpointAddress
                    - isSecure
                    - protocol
                    type: object
                  samplingRate:
                    description: Share of traces that are kept, `0` to `1`.
                    type: string
                  stdout:
                    description: Whether traces are printed.
                    type: boolean
                  zipkin:
                    description: Zipkin collector.
                    properties:
                      endpointAddress:
                        description: URL of the collector.
                        type: string
                    required:
                    - endpointAddress
                    type: object
                required:
                - samplingRate
                type: object
              wasm:
                description: Security of WebAssembly components.
                properties:
                  strictSandbox:
                    description: Whether all WebAssembly components run in the strict sandbox.
                    type: boolean
                type: object
              workflow:
                description: Limits of workflows.
                properties:
                  activityConcurrencyLimits:
                    description: Limits for all replicas together, by name of the activity.
                    items:
                      description: A limit of one workflow or activity.
                      properties:
                        maxConcurrent:
                          description: Largest number that runs at once.
                          format: int32
                          type: integer
                        name:
                          description: Name of the workflow or activity.
                          type: string
                      type: object
                    type: array
                  globalMaxConcurrentActivityInvocations:
                    description: Largest number of activities that run at once in all replicas.
                    format: int32
                    type: integer
                  globalMaxConcurrentWorkflowInvocations:
                    description: Largest number of workflows that run at once in all replicas.
                    format: int32
                    type: integer
                  maxConcurrentActivityInvocations:
                    description: Largest number of activities that run at once in a sidecar.
                    format: int32
                    type: integer
                  maxConcurrentWorkflowInvocations:
                    description: Largest number of workflows that run at once in a sidecar.
                    format: int32
                    type: integer
                  stateRetentionPolicy:
                    description: How long the state of ended workflows is kept.
                    properties:
                      anyTerminal:
                        description: For workflows that ended in any way.
                        type: string
                      completed:
                        description: For workflows that completed.
                        type: string
                      failed:
                        description: For workflows that failed.
                        type: string
                      terminated:
                        description: For workflows that were terminated.
                        type: string
                    type: object
                  workflowConcurrencyLimits:
                    description: Limits for all replicas together, by name of the workflow.
                    items:
                      description: A limit of one workflow or activity.
                      properties:
                        maxConcurrent:
                          description: Largest number that runs at once.
                          format: int32
                          type: integer
                        name:
                          description: Name of the workflow or activity.
                          type: string
                      type: object
                    type: array
                type: object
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
