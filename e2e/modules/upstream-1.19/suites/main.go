// Command suites runs one of upstream's integration cases for the control plane, or lists them without an argument.
//
// Upstream's own runner imports all suites of the sidecar too, and builds all programs. Here the variables
// DAPR_INTEGRATION_<NAME>_PATH name them.
package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dapr/dapr/tests/integration/framework"
	"github.com/dapr/dapr/tests/integration/suite"
	_ "github.com/dapr/dapr/tests/integration/suite/daprd/jobs/http"
	_ "github.com/dapr/dapr/tests/integration/suite/healthz"
	_ "github.com/dapr/dapr/tests/integration/suite/helm"
	_ "github.com/dapr/dapr/tests/integration/suite/injector"
	_ "github.com/dapr/dapr/tests/integration/suite/metrics"
	_ "github.com/dapr/dapr/tests/integration/suite/operator"
	_ "github.com/dapr/dapr/tests/integration/suite/placement"
	_ "github.com/dapr/dapr/tests/integration/suite/scheduler"
	_ "github.com/dapr/dapr/tests/integration/suite/sentry"
)

// limit is the time that upstream gives a case.
const limit = 45 * time.Second

func main() {
	matchesAll := func(string, string) (bool, error) { return true, nil }
	testing.Main(matchesAll, []testing.InternalTest{{Name: "Upstream", F: listOrRun}}, nil, nil)
}

func listOrRun(t *testing.T) {
	cases := suite.All(t)
	if flag.NArg() == 0 {
		for _, one := range cases {
			fmt.Println("case", one.Name())
		}
		return
	}
	at := slices.IndexFunc(cases, func(one suite.NamedCase) bool { return one.Name() == flag.Arg(0) })
	if at < 0 {
		t.Fatalf("there is no case %q", flag.Arg(0))
	}
	options := cases[at].Setup(t)
	// The processes are stopped with this context, after the test's own has ended.
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	framework.Run(t, ctx, options...)
	cases[at].Run(t, ctx)
}
