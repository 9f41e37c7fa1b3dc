//go:build before_1_19

package main

import "github.com/dapr/dapr/pkg/acl/workflow"

func evaluate(policies *workflow.CompiledPolicies, call request) (verdict, error) {
	return verdict{Allowed: policies.Evaluate(call.Caller, call.Type, call.Operation, call.Name)}, nil
}
