module dapr.local/e2e/upstream

go 1.20

require github.com/dapr/dapr v1.11.2
