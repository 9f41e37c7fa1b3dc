# Installs, upgrades or replaces the control plane with Argo CD, which never rolls back by itself.
# Before it replaces upstream's, check the manifests as docs/gitops.md says.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: dapr, namespace: argocd}
spec:
  project: default
  destination: {server: "https://kubernetes.default.svc", namespace: dapr-system}
  source:
    repoURL: registry.example.com/dapr/charts # where `make publish` has put the chart
    chart: dapr
    targetRevision: "~1.19"
    helm:
      releaseName: dapr
      valuesObject: # add yours
        global:
          # What runs now. Argo CD renders without the cluster, so only this lets the chart refuse a change of it:
          #   kubectl get configuration daprsystem -n dapr-system -o jsonpath='{.spec.mtls}'
          installed:
            mtls: {enabled: true, controlPlaneTrustDomain: cluster.local}
        # Argo CD prunes an installed Role `secret-reader` of the namespace `default`, unless you ask for it:
        # dapr_rbac: {secretReader: {enabled: true}}
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    # Never add Replace=true, which empties the Secret with the certificate authority.
    syncOptions: [CreateNamespace=true, ServerSideApply=true, RespectIgnoreDifferences=true]
  # The operator writes the address and the certificate of its conversion webhook.
  ignoreDifferences:
  - group: apiextensions.k8s.io
    kind: CustomResourceDefinition
    name: subscriptions.dapr.io
    jsonPointers: [/spec/conversion/webhook/clientConfig]
