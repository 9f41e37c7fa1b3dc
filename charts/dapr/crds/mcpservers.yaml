---
# Generated from the types in crds/src by `cargo run -p crds --bin crdgen`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mcpservers.dapr.io
  labels:
    app.kubernetes.io/part-of: dapr
spec:
  group: dapr.io
  names:
    kind: MCPServer
    listKind: MCPServerList
    plural: mcpservers
    singular: mcpserver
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
        description: A connection to an MCP server.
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
            description: Where the server is, and which workflows run before and after requests.
            properties:
              catalog:
                description: Description for people; not used at run time.
                properties:
                  description:
                    description: What the server does.
                    type: string
                  displayName:
                    description: Name to show.
                    type: string
                  links:
                    additionalProperties:
                      type: string
                    description: URLs by name.
                    type: object
                  owner:
                    description: Team that owns the server.
                    properties:
                      contact:
                        description: How to reach the team.
                        type: string
                      team:
                        description: Name of the team.
                        type: string
                    type: object
                  tags:
                    description: Keywords for searches.
                    items:
                      type: string
                    type: array
                type: object
              endpoint:
                description: Where the server is.
                properties:
                  sse:
                    description: HTTP with server-sent events (legacy).
                    properties:
                      auth:
                        description: How requests are authenticated.
                        properties:
                          oauth2:
                            description: Client credentials.
                            properties:
                              audience:
                                description: Audience of the token.
                                type: string
                              clientID:
                                description: ID of the client.
                                type: string
                              issuer:
                                description: URL of the token endpoint.
                                minLength: 1
                                type: string
                              scopes:
                                description: Scopes of the token.
                                items:
                                  type: string
                                type: array
                              secretKeyRef:
                                description: Secret of the client.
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
                            required:
                            - issuer
                            type: object
                          secretStore:
                            description: Secret store of the headers' secrets; unset means Kubernetes Secrets.
                            type: string
                          spiffe:
                            description: A token of the sidecar's identity.
                            properties:
                              jwt:
                                description: The token and the header that carries it.
                                properties:
                                  audience:
                                    description: Audience of the token.
                                    minLength: 1
                                    type: string
                                  header:
                                    description: Name of the header.
                                    minLength: 1
                                    type: string
                                  headerValuePrefix:
                                    description: Text before the token.
                                    type: string
                                required:
                                - audience
                                - header
                                type: object
                            type: object
                        type: object
                      headers:
                        description: Headers of every request.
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
                      protocolVersion:
                        description: Version of the protocol, as a date.
                        type: string
                      timeout:
                        description: How long a call may take (a Go duration).
                        type: string
                      url:
                        description: URL of the server.
                        minLength: 1
                        type: string
                    required:
                    - url
                    type: object
                  stdio:
                    description: A subprocess; refused in Kubernetes.
                    properties:
                      args:
                        description: Arguments of the program.
                        items:
                          type: string
                        type: array
                      command:
                        description: Path of the program.
                        minLength: 1
                        type: string
                      env:
                        description: Environment variables of the program.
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
                    - command
                    type: object
                  streamableHTTP:
                    description: HTTP with streams.
                    properties:
                      auth:
                        description: How requests are authenticated.
                        properties:
                          oauth2:
                            description: Client credentials.
                            properties:
                              audience:
                                description: Audience of the token.
                                type: string
                              clientID:
                                description: ID of the client.
                                type: string
                              issuer:
                                description: URL of the token endpoint.
                                minLength: 1
                                type: string
                              scopes:
                                description: Scopes of the token.
                                items:
                                  type: string
                                type: array
                              secretKeyRef:
                                description: Secret of the client.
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
                            required:
                            - issuer
                            type: object
                          secretStore:
                            description: Secret store of the headers' secrets; unset means Kubernetes Secrets.
                            type: string
                          spiffe:
                            description: A token of the sidecar's identity.
                            properties:
                              jwt:
                                description: The token and the header that carries it.
                                properties:
                                  audience:
                                    description: Audience of the token.
                                    minLength: 1
                                    type: string
                                  header:
                                    description: Name of the header.
                                    minLength: 1
                                    type: string
                                  headerValuePrefix:
                                    description: Text before the token.
                                    type: string
                                required:
                                - audience
                                - header
                                type: object
                            type: object
                        type: object
                      headers:
                        description: Headers of every request.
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
                      protocolVersion:
                        description: Version of the protocol, as a date.
                        type: string
                      timeout:
                        description: How long a call may take (a Go duration).
                        type: string
                      url:
                        description: URL of the server.
                        minLength: 1
                        type: string
                    required:
                    - url
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of streamableHTTP, sse, or stdio must be set
                  rule: '(has(self.streamableHTTP) ? 1 : 0) + (has(self.sse) ? 1 : 0) + (has(self.stdio) ? 1 : 0) == 1'
              ignoreErrors:
                description: Whether sidecars start although the server cannot be registered.
                type: boolean
              middleware:
                description: Workflows that run before and after requests.
                properties:
                  afterCallTool:
                    description: Workflows that run after each call of a tool.
                    items:
                      description: A workflow that gets the request, or its result, and may replace it.
                      properties:
                        mutate:
                          description: Whether the output of the workflow replaces what it got.
                          type: boolean
                        workflow:
                          description: Workflow to run.
                          properties:
                            appID:
                              description: App that runs the workflow; unset means this one.
                              type: string
                            workflowName:
                              description: Name of the workflow.
                              minLength: 1
                              type: string
                          required:
                          - workflowName
                          type: object
                      required:
                      - workflow
                      type: object
                    type: array
                  afterListTools:
                    description: Workflows that run after the tools were listed.
                    items:
                      description: A workflow that gets the request, or its result, and may replace it.
                      properties:
                        mutate:
                          description: Whether the output of the workflow replaces what it got.
                          type: boolean
                        workflow:
                          description: Workflow to run.
                          properties:
                            appID:
                              description: App that runs the workflow; unset means this one.
                              type: string
                            workflowName:
                              description: Name of the workflow.
                              minLength: 1
                              type: string
                          required:
                          - workflowName
                          type: object
                      required:
                      - workflow
                      type: object
                    type: array
                  beforeCallTool:
                    description: Workflows that run before each call of a tool.
                    items:
                      description: A workflow that gets the request, or its result, and may replace it.
                      properties:
                        mutate:
                          description: Whether the output of the workflow replaces what it got.
                          type: boolean
                        workflow:
                          description: Workflow to run.
                          properties:
                            appID:
                              description: App that runs the workflow; unset means this one.
                              type: string
                            workflowName:
                              description: Name of the workflow.
                              minLength: 1
                              type: string
                          required:
                          - workflowName
                          type: object
                      required:
                      - workflow
                      type: object
                    type: array
                  beforeListTools:
                    description: Workflows that run before the tools are listed.
                    items:
                      description: A workflow that gets the request.
                      properties:
                        workflow:
                          description: Workflow to run.
                          properties:
                            appID:
                              description: App that runs the workflow; unset means this one.
                              type: string
                            workflowName:
                              description: Name of the workflow.
                              minLength: 1
                              type: string
                          required:
                          - workflowName
                          type: object
                      required:
                      - workflow
                      type: object
                    type: array
                type: object
            required:
            - endpoint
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
