// Command record writes what upstream's operator sends for the objects beside this file. In e2e/modules/upstream-1.19:
//
//	go run ../../../operator/tests/golden/record.go ../../../operator/tests/golden
//
// Objects are read as the API server sends them; Secret "secret" exists with the keys "key" and "secret",
// "missing-key" exists without any.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	_ "unsafe" // Upstream does not export the functions that resolve Secrets.

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	components "github.com/dapr/dapr/pkg/apis/components/v1alpha1"
	configuration "github.com/dapr/dapr/pkg/apis/configuration/v1alpha1"
	endpoint "github.com/dapr/dapr/pkg/apis/httpEndpoint/v1alpha1"
	mcpserver "github.com/dapr/dapr/pkg/apis/mcpserver/v1alpha1"
	resiliency "github.com/dapr/dapr/pkg/apis/resiliency/v1alpha1"
	subscriptions "github.com/dapr/dapr/pkg/apis/subscriptions/v2alpha1"
	policy "github.com/dapr/dapr/pkg/apis/workflowaccesspolicy/v1alpha1"
	_ "github.com/dapr/dapr/pkg/operator/api"
)

//go:linkname resolveComponent github.com/dapr/dapr/pkg/operator/api.processComponentSecrets
func resolveComponent(context.Context, *components.Component, string, client.Client) error

//go:linkname resolveConfiguration github.com/dapr/dapr/pkg/operator/api.processConfigurationSecrets
func resolveConfiguration(context.Context, *configuration.Configuration, string, client.Client) error

//go:linkname resolveEndpoint github.com/dapr/dapr/pkg/operator/api.processHTTPEndpointSecrets
func resolveEndpoint(context.Context, *endpoint.HTTPEndpoint, string, client.Client) error

//go:linkname resolveServer github.com/dapr/dapr/pkg/operator/api.processMCPServerSecrets
func resolveServer(context.Context, *mcpserver.MCPServer, string, client.Client) error

type secrets struct{ client.Client }

func (secrets) Get(_ context.Context, key client.ObjectKey, obj client.Object, _ ...client.GetOption) error {
	if key.Name == "secret" {
		obj.(*corev1.Secret).Data = map[string][]byte{"key": []byte("a<b>&\u2028\xff\"\\/"), "secret": []byte("own")}
	}
	return nil
}

func encode[T any](stored []byte, resolve func(context.Context, *T, string, client.Client) error) ([]byte, error) {
	var object T
	if err := json.Unmarshal(stored, &object); err != nil {
		return nil, err
	}
	if resolve != nil {
		if err := resolve(context.Background(), &object, "fuse", secrets{}); err != nil {
			return nil, err
		}
	}
	return json.Marshal(&object)
}

func sent(kind string, stored []byte) ([]byte, error) {
	switch kind {
	case "Component":
		return encode(stored, resolveComponent)
	case "Configuration":
		return encode(stored, resolveConfiguration)
	case "HTTPEndpoint":
		return encode(stored, resolveEndpoint)
	case "MCPServer":
		return encode(stored, resolveServer)
	case "Resiliency":
		return encode[resiliency.Resiliency](stored, nil)
	case "Subscription":
		return encode[subscriptions.Subscription](stored, nil)
	case "WorkflowAccessPolicy":
		return encode[policy.WorkflowAccessPolicy](stored, nil)
	}
	return nil, fmt.Errorf("%s is no kind", kind)
}

func record(folder, name string) error {
	stored, err := os.ReadFile(filepath.Join(folder, "objects", name))
	if err != nil {
		return err
	}
	kind, _, _ := strings.Cut(name, ".")
	encoded, err := sent(kind, stored)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "upstream", name), append(encoded, '\n'), 0o644)
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: record FOLDER")
	}
	files, err := os.ReadDir(filepath.Join(os.Args[1], "objects"))
	if err != nil {
		log.Fatal(err)
	}
	for _, file := range files {
		if err := record(os.Args[1], file.Name()); err != nil {
			log.Fatalf("%s: %v", file.Name(), err)
		}
	}
}
