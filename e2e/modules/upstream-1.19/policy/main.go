// Command policy decides calls with the types, the validation and the evaluator of upstream's sidecar.
//
// It reads questions as JSON values from the standard input, and writes one line with a verdict for each.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/dapr/dapr/pkg/acl/workflow"
	api "github.com/dapr/dapr/pkg/apis/workflowaccesspolicy/v1alpha1"
	"github.com/dapr/dapr/pkg/internal/loader/validate"
	"github.com/dapr/kit/logger"
)

type question struct {
	// Policies are WorkflowAccessPolicy objects, as an operator sends them. Their scopes are not checked.
	Policies []api.WorkflowAccessPolicy `json:"policies"`
	Request  request                    `json:"request"`
}

// request is a call from another application.
type request struct {
	Caller string `json:"caller"`
	// Type is "workflow" or "activity".
	Type      workflow.OperationType `json:"type"`
	Operation api.WorkflowOperation  `json:"operation"`
	Name      string                 `json:"name"`
	// History is what the caller has done before, in order.
	History []event `json:"history"`
	// Signing is whether the called sidecar has history signing.
	Signing bool `json:"signing"`
}

// event has the form of an entry of `requires`.
type event struct {
	EventType string `json:"eventType"`
	Name      string `json:"name"`
	AppID     string `json:"appID"`
}

type verdict struct {
	Allowed bool `json:"allowed"`
	// Reason is "NotAllowed" or "RequiresUnmet" for a denied call. 1.18 has none.
	Reason string `json:"reason,omitempty"`
	// Skipped has the error for each policy that the sidecar does not load.
	Skipped map[string]string `json:"skipped,omitempty"`
}

func main() {
	logger.NewLogger("dapr.acl.workflow").SetOutput(os.Stderr)
	if err := answer(json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)); err != nil {
		fmt.Fprintln(os.Stderr, "policy:", err)
		os.Exit(1)
	}
}

func answer(questions *json.Decoder, verdicts *json.Encoder) error {
	for {
		var asked question
		if err := questions.Decode(&asked); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read a question: %w", err)
		}
		decided, err := decide(asked)
		if err != nil {
			return err
		}
		if err := verdicts.Encode(decided); err != nil {
			return err
		}
	}
}

// decide loads the policies as a starting sidecar does.
func decide(asked question) (verdict, error) {
	if kind := asked.Request.Type; kind != workflow.OperationTypeWorkflow && kind != workflow.OperationTypeActivity {
		return verdict{}, fmt.Errorf(`request.type is %q; allowed are "workflow" and "activity"`, kind)
	}
	var loaded []api.WorkflowAccessPolicy
	skipped := map[string]string{}
	for _, policy := range asked.Policies {
		if err := validate.WorkflowAccessPolicy(context.Background(), &policy); err != nil {
			skipped[policy.Name] = err.Error()
		} else {
			loaded = append(loaded, policy)
		}
	}
	decided, err := evaluate(workflow.Compile(loaded), asked.Request)
	decided.Skipped = skipped
	return decided, err
}
