---
# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: resiliencies.dapr.io
  labels:
    app.kubernetes.io/part-of: dapr
spec:
  group: dapr.io
  names:
    kind: Resiliency
    listKind: ResiliencyList
    plural: resiliencies
    singular: resiliency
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
        description: Policies for calls that fail, and the targets that use them.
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
            description: App IDs that load it; empty means every app of the namespace.
            items:
              type: string
            type: array
          spec:
            description: Policies and targets.
            properties:
              policies:
                description: Policies by kind and name.
                properties:
                  circuitBreakers:
                    additionalProperties:
                      description: When to stop calling for a while.
                      properties:
                        interval:
                          description: Period after which a closed breaker resets its counts.
                          type: string
                        maxRequests:
                          description: Calls that a half-open breaker allows.
                          type: integer
                        timeout:
                          description: How long the breaker stays open.
                          type: string
                        trip:
                          description: CEL expression over the counts that opens the breaker.
                          type: string
                      type: object
                    description: When to stop calling for a while.
                    type: object
                  retries:
                    additionalProperties:
                      description: When and how often to try again.
                      properties:
                        duration:
                          description: Delay of the constant policy.
                          type: string
                        matching:
                          description: Status codes that are tried again; all when unset.
                          properties:
                            gRPCStatusCodes:
                              description: gRPC codes and ranges, separated by commas.
                              type: string
                            httpStatusCodes:
                              description: HTTP codes and ranges, separated by commas.
                              type: string
                          type: object
                        maxInterval:
                          description: Longest delay of the exponential policy.
                          type: string
                        maxRetries:
                          description: Attempts after the first; negative means no limit.
                          type: integer
                        policy:
                          description: '`constant` or `exponential`.'
                          type: string
                      type: object
                    description: When and how often to try again.
                    type: object
                  timeouts:
                    additionalProperties:
                      type: string
                    description: How long one attempt may take.
                    type: object
                type: object
              targets:
                description: What the policies apply to.
                properties:
                  actors:
                    additionalProperties:
                      description: Policies of calls to actors of a type.
                      properties:
                        circuitBreaker:
                          description: Name of a circuit breaker.
                          type: string
                        circuitBreakerCacheSize:
                          description: Largest number of breakers that are kept.
                          type: integer
                        circuitBreakerScope:
                          description: 'What shares a breaker: `type`, `id` or `both`.'
                          type: string
                        retry:
                          description: Name of a retry policy.
                          type: string
                        timeout:
                          description: Name of a timeout.
                          type: string
                      type: object
                    description: Policies of calls to actors, by actor type.
                    type: object
                  apps:
                    additionalProperties:
                      description: Policies of calls to an app.
                      properties:
                        circuitBreaker:
                          description: Name of a circuit breaker.
                          type: string
                        circuitBreakerCacheSize:
                          description: Largest number of endpoints whose breakers are kept.
                          type: integer
                        retry:
                          description: Name of a retry policy.
                          type: string
                        timeout:
                          description: Name of a timeout.
                          type: string
                      type: object
                    description: Policies of calls to apps, by app ID.
                    type: object
                  components:
                    additionalProperties:
                      description: Policies of a component, by direction.
                      properties:
                        inbound:
                          description: Policies of calls from the component to the app.
                          properties:
                            circuitBreaker:
                              description: Name of a circuit breaker.
                              type: string
                            retry:
                              description: Name of a retry policy.
                              type: string
                            timeout:
                              description: Name of a timeout.
                              type: string
                          type: object
                        outbound:
                          description: Policies of calls from the sidecar to the component.
                          properties:
                            circuitBreaker:
                              description: Name of a circuit breaker.
                              type: string
                            retry:
                              description: Name of a retry policy.
                              type: string
                            timeout:
                              description: Name of a timeout.
                              type: string
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: 'inbound or outbound is required: timeout, retry and circuitBreaker stand below one of them'
                        rule: has(self.inbound) || has(self.outbound)
                    description: Policies of components, by name.
                    type: object
                type: object
            required:
            - policies
            - targets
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
