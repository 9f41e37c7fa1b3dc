// Runs the controllers of cert-manager that the arguments name, with the kubeconfig in KUBECONFIG. Its own program is in
// a module that cannot be built by name.
package main

import (
	"context"
	"log"
	"os"

	"github.com/cert-manager/cert-manager/pkg/controller"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
)

func main() {
	ctx := context.Background()
	factory, err := controller.NewContextFactory(ctx, controller.ContextOptions{Kubeconfig: os.Getenv("KUBECONFIG")})
	if err != nil {
		log.Fatal(err)
	}
	for _, name := range os.Args[1:] {
		one, err := controller.Known()[name](factory)
		if err != nil {
			log.Fatal(err)
		}
		go func() { log.Fatal(one.Run(1, ctx)) }()
	}
	shared, err := factory.Build()
	if err != nil {
		log.Fatal(err)
	}
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	select {}
}
