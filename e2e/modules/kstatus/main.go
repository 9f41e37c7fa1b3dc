// Prints how kstatus, by which Flux and Helm 4 wait, judges each item of a list of Kubernetes objects on standard input.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func main() {
	var list unstructured.UnstructuredList
	if err := json.NewDecoder(os.Stdin).Decode(&list); err != nil {
		log.Fatalf("read the list: %v", err)
	}
	for _, object := range list.Items {
		result, err := status.Compute(&object)
		if err != nil {
			log.Fatalf("judge %s %s: %v", object.GetKind(), object.GetName(), err)
		}
		fmt.Println(object.GetKind(), object.GetName(), result.Status)
	}
}
