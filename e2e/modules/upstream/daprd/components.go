package main

import (
	"github.com/dapr/components-contrib/bindings/aws/s3"
	"github.com/dapr/components-contrib/bindings/cron"
	redisconfiguration "github.com/dapr/components-contrib/configuration/redis"
	redislock "github.com/dapr/components-contrib/lock/redis"
	kubernetesnames "github.com/dapr/components-contrib/nameresolution/kubernetes"
	memorypubsub "github.com/dapr/components-contrib/pubsub/in-memory"
	"github.com/dapr/components-contrib/pubsub/kafka"
	"github.com/dapr/components-contrib/secretstores/hashicorp/vault"
	kubernetessecrets "github.com/dapr/components-contrib/secretstores/kubernetes"
	"github.com/dapr/components-contrib/secretstores/local/env"
	memorystate "github.com/dapr/components-contrib/state/in-memory"
	redisstate "github.com/dapr/components-contrib/state/redis"
	"github.com/dapr/dapr/pkg/components/bindings"
	"github.com/dapr/dapr/pkg/components/configuration"
	"github.com/dapr/dapr/pkg/components/lock"
	"github.com/dapr/dapr/pkg/components/nameresolution"
	"github.com/dapr/dapr/pkg/components/pubsub"
	"github.com/dapr/dapr/pkg/components/secretstores"
	"github.com/dapr/dapr/pkg/components/state"
)

// registerComponents adds the components of the tests, samples and benchmarks to the registries that
// registry.NewOptions returns. Each further component makes the first build slower.
//
// There is no mDNS, so outside Kubernetes a sidecar needs a Configuration that selects the resolver "kubernetes".
func registerComponents() {
	bindings.DefaultRegistry.Logger = componentLog
	bindings.DefaultRegistry.RegisterInputBinding(cron.NewCron, "cron")
	bindings.DefaultRegistry.RegisterOutputBinding(s3.NewAWSS3, "aws.s3")

	configuration.DefaultRegistry.Logger = componentLog
	configuration.DefaultRegistry.RegisterComponent(redisconfiguration.NewRedisConfigurationStore, "redis")

	lock.DefaultRegistry.Logger = componentLog
	lock.DefaultRegistry.RegisterComponent(redislock.NewStandaloneRedisLock, "redis")

	nameresolution.DefaultRegistry.Logger = componentLog
	nameresolution.DefaultRegistry.RegisterComponent(kubernetesnames.NewResolver, "kubernetes")

	pubsub.DefaultRegistry.Logger = componentLog
	pubsub.DefaultRegistry.RegisterComponent(kafka.NewKafka, "kafka")
	pubsub.DefaultRegistry.RegisterComponent(memorypubsub.New, "in-memory")

	secretstores.DefaultRegistry.Logger = componentLog
	secretstores.DefaultRegistry.RegisterComponent(env.NewEnvSecretStore, "local.env")
	secretstores.DefaultRegistry.RegisterComponent(kubernetessecrets.NewKubernetesSecretStore, "kubernetes")
	secretstores.DefaultRegistry.RegisterComponent(vault.NewHashiCorpVaultSecretStore, "hashicorp.vault")

	state.DefaultRegistry.Logger = componentLog
	state.DefaultRegistry.RegisterComponent(memorystate.NewInMemoryStateStore, "in-memory")
	state.DefaultRegistry.RegisterComponent(redisstate.NewRedisStateStore, "redis")
}
