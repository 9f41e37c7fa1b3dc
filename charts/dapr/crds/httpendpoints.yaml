---
# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: httpendpoints.dapr.io
  labels:
    app.kubernetes.io/part-of: dapr
spec:
  group: dapr.io
  names:
    kind: HTTPEndpoint
    listKind: HTTPEndpointList
    plural: httpendpoints
    singular: httpendpoint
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
        description: An HTTP service outside the mesh.
        properties:
          apiVersion:
            description: Group and version of the object.
            type: string
          auth:
            description: Where secrets of headers and TLS documents are resolved.
            properties:
              secretStore:
                description: Name of the secret store; empty means Kubernetes Secrets.
                type: string
            required:
            - secretStore
            type: object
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
            description: Address of the service, and headers and TLS of the calls.
            properties:
              baseUrl:
                description: URL that paths are appended to.
                type: string
              clientTLS:
                description: TLS certificates and settings of the calls.
                properties:
                  certificate:
                    description: Certificate of the client.
                    properties:
                      secretKeyRef:
                        description: Secret that holds the document.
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
                        description: The document, in plain text.
                        x-kubernetes-preserve-unknown-fields: true
                    type: object
                  privateKey:
                    description: Key of the client's certificate.
                    properties:
                      secretKeyRef:
                        description: Secret that holds the document.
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
                        description: The document, in plain text.
                        x-kubernetes-preserve-unknown-fields: true
                    type: object
                  renegotiation:
                    default: Never
                    description: How often the server may renegotiate TLS.
                    enum:
                    - Never
                    - OnceAsClient
                    - FreelyAsClient
                    type: string
                  rootCA:
                    description: Certificates that the server's chain must end in.
                    properties:
                      secretKeyRef:
                        description: Secret that holds the document.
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
                        description: The document, in plain text.
                        x-kubernetes-preserve-unknown-fields: true
                    type: object
                type: object
              headers:
                description: Headers of every call.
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
            required:
            - baseUrl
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
