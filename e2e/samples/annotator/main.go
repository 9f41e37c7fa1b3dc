// Command annotator is a mutating admission webhook that makes each pod ask for a
// Dapr sidecar, as a policy engine may. The variables TLS_CERT and TLS_KEY have its
// certificate and its key as PEM.
package main

import (
	"crypto/tls"
	"encoding/json"
	"log"
	"net/http"
	"os"

	"samples/internal/web"
)

const patch = `[{"op": "add", "path": "/metadata/annotations/dapr.io~1enabled", "value": "true"}]`

func annotate(w http.ResponseWriter, r *http.Request) {
	var review struct{ Request struct{ UID string } }
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	response := map[string]any{"uid": review.Request.UID, "allowed": true, "patchType": "JSONPatch", "patch": []byte(patch)}
	web.JSON(w, http.StatusOK, map[string]any{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})
}

func main() {
	certificate, err := tls.X509KeyPair([]byte(os.Getenv("TLS_CERT")), []byte(os.Getenv("TLS_KEY")))
	if err != nil {
		log.Fatal(err)
	}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}}
	server := http.Server{Addr: ":8443", Handler: http.HandlerFunc(annotate), TLSConfig: config}
	log.Fatal(server.ListenAndServeTLS("", ""))
}
