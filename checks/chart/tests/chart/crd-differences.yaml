# Every deliberate difference between our definitions and upstream's of 1.19.3, descriptions and the status aside.
# `tests/chart/definitions.rs` fails on a difference that is not here and on an entry that no longer differs.

- file: components.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.16.2
  why: names the generator that upstream used; nothing reads it
- file: configuration.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.18.0
  why: names the generator that upstream used; nothing reads it
- file: httpendpoints.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.16.2
  why: names the generator that upstream used; nothing reads it
- file: mcpservers.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.16.2
  why: names the generator that upstream used; nothing reads it
- file: resiliency.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.16.2
  why: names the generator that upstream used; nothing reads it
- file: subscription.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.16.2
  why: names the generator that upstream used; nothing reads it
- file: workflowaccesspolicy.yaml
  path: /metadata/annotations/controller-gen.kubebuilder.io/version
  upstream: v0.19.0
  why: names the generator that upstream used; nothing reads it
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/properties/route/type
  ours: "string"
  why: the short forms spec.route and spec.scopes of v2alpha1
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/properties/scopes/type
  ours: "array"
  why: the short forms spec.route and spec.scopes of v2alpha1
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/properties/scopes/items/type
  ours: "string"
  why: the short forms spec.route and spec.scopes of v2alpha1
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/required/routes
  upstream: "routes"
  why: spec.route may stand in its place; the first rule below demands one of them
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations/0/rule
  ours: "has(self.routes) || has(self.route)"
  why: refuses what upstream refuses, neither form of the route
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations/0/message
  ours: "routes is required (or its short form route)"
  why: refuses what upstream refuses, neither form of the route
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations/1/rule
  ours: "!has(self.route) || !has(self.routes) || !has(self.routes.default) || self.route == self.routes.default"
  why: refuses two forms of the route that differ; upstream refuses spec.route
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations/1/message
  ours: "route and routes.default differ: they mean the same, so set one of them"
  why: refuses two forms of the route that differ; upstream refuses spec.route
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/x-kubernetes-validations/0/rule
  ours: "!has(self.spec) || !has(self.spec.scopes) || !has(self.scopes) || self.spec.scopes == self.scopes"
  why: refuses two forms of the scopes that differ; upstream refuses spec.scopes
- file: subscription.yaml
  path: /spec/versions/v2alpha1/schema/openAPIV3Schema/x-kubernetes-validations/0/message
  ours: "spec.scopes and scopes differ: they mean the same, so set one of them"
  why: refuses two forms of the scopes that differ; upstream refuses spec.scopes
- file: subscription.yaml
  path: /spec/conversion/webhook/clientConfig/service/namespace
  upstream: "replaceme"
  ours: "dapr-system"
  why: the operator writes this value in the usual namespace, so GitOps tools see no drift, and applying the file again changes nothing
- file: resiliency.yaml
  path: /spec/versions/v1alpha1/schema/openAPIV3Schema/properties/spec/properties/targets/properties/components/additionalProperties/x-kubernetes-validations/0/rule
  ours: "has(self.inbound) || has(self.outbound)"
  why: the API server drops policies beside them, so a target without either would have no effect and cause no error
- file: resiliency.yaml
  path: /spec/versions/v1alpha1/schema/openAPIV3Schema/properties/spec/properties/targets/properties/components/additionalProperties/x-kubernetes-validations/0/message
  ours: "inbound or outbound is required: timeout, retry and circuitBreaker stand below one of them"
  why: as the rule
