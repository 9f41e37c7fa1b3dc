# Names are cached for 30 s, as with the manifests of Kubernetes, kubeadm up to 1.30, kube-dns and NodeLocal DNSCache.
# Names outside the cluster do not exist, so that tests are the same with and without a way out.
apiVersion: v1
kind: ConfigMap
metadata: { name: coredns, namespace: kube-system }
data:
  Corefile: |
    cluster.local:53 in-addr.arpa:53 ip6.arpa:53 {
        errors
        health
        ready
        kubernetes {
            pods insecure
            ttl 30
        }
        cache 30
        loadbalance
    }
    .:53 {
        template ANY ANY {
            rcode NXDOMAIN
        }
    }
