# A daprd of its own Deployment, in the shape that the chart of Dapr Shared renders: only dapr.io/app-id, and a Service.
apiVersion: v1
kind: Service
metadata: {name: kiosk-dapr}
spec:
  selector: {app: kiosk}
  ports: [{name: dapr-http, port: 3500}, {name: dapr-grpc, port: 50001}, {name: dapr-internal, port: 50002}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kiosk}
spec:
  selector: {matchLabels: {app: kiosk}}
  template:
    metadata:
      labels: {app: kiosk, revision: "{{ .Release.Revision }}"}
      annotations: {dapr.io/app-id: kiosk}
    spec:
      terminationGracePeriodSeconds: 2
      volumes:
      - name: token
        projected:
          sources: [{serviceAccountToken: {path: token, audience: "spiffe://cluster.local/ns/dapr-system/dapr-sentry"}}]
      containers:
      - name: daprd
        image: {{ .Values.daprd }}
        args:
        - /daprd
        - --mode=kubernetes
        - --app-id=kiosk
        - --config=settings
        - --enable-mtls=true
        - --dapr-listen-addresses=0.0.0.0
        - --dapr-public-port=3501
        - --dapr-internal-grpc-port=50002
        - --control-plane-address=dapr-api.dapr-system.svc.cluster.local:80
        - --sentry-address=dapr-sentry.dapr-system.svc.cluster.local:443
        env:
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - name: DAPR_TRUST_ANCHORS
          value: {{ get (lookup "v1" "ConfigMap" "dapr-system" "dapr-trust-bundle").data "ca.crt" | quote }}
        - {name: DAPR_CONTROLPLANE_NAMESPACE, value: dapr-system}
        - {name: DAPR_CONTROLPLANE_TRUST_DOMAIN, value: cluster.local}
        readinessProbe: {httpGet: {path: /v1.0/healthz, port: 3501}, periodSeconds: 1}
        volumeMounts: [{name: token, mountPath: /var/run/secrets/dapr.io/sentrytoken}]
