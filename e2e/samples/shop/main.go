// Command shop is the application of the tutorial. It saves the orders that it gets as
// messages, and runs the workflow `checkout`.
//
// With arguments it sends one request to its sidecar and prints the answer, because its
// image has no curl: shop METHOD PATH [JSON].
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"

	"samples/internal/sidecar"
	"samples/internal/web"
)

func main() {
	ctx, stop := web.SignalContext()
	defer stop()
	var err error
	if len(os.Args) > 1 {
		err = request(ctx, os.Args[1:])
	} else {
		err = serve(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve(ctx context.Context) error {
	if err := startWorker(ctx); err != nil {
		return err
	}
	dapr, mux := sidecar.New(), http.NewServeMux()
	mux.HandleFunc("POST /orders", func(w http.ResponseWriter, r *http.Request) {
		// The sidecar wraps each message in a CloudEvent.
		var event struct{ Data json.RawMessage }
		err := json.NewDecoder(r.Body).Decode(&event)
		if err == nil {
			state := []map[string]any{{"key": "last-order", "value": event.Data}}
			err = dapr.Call(r.Context(), http.MethodPost, "/v1.0/state/store", state, nil)
		}
		if err != nil {
			// The sidecar logs this text.
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	return web.Serve(":8080", mux)
}

func request(ctx context.Context, arguments []string) error {
	var body any
	switch {
	case len(arguments) == 2:
	case len(arguments) == 3 && json.Valid([]byte(arguments[2])):
		body = json.RawMessage(arguments[2])
	default:
		return errors.New(`usage: shop METHOD PATH [JSON], such as: shop GET /v1.0/metadata`)
	}
	answer, err := sidecar.New().Do(ctx, arguments[0], arguments[1], body)
	if err != nil {
		return err
	}
	fmt.Println(answer.Status, http.StatusText(answer.Status))
	if text := bytes.TrimSpace(answer.Body); len(text) > 0 {
		fmt.Println(string(text))
	}
	return nil
}
