# listed: Resiliency
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {default: /orders}
  deadLetterTopic: failed
--- # right
apiVersion: dapr.io/v1alpha1 # right
kind: Resiliency # right
metadata: {name: calls} # right
spec: # right
  policies: {retries: {few: {maxRetries: 3}}} # right
  targets: {components: {events: {inbound: {retry: few}}}} # right
