package aclrules_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/aclrules"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestTheCostOfATranslationFollowsTheText(t *testing.T) {
	var nodes strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&nodes, "node_prefix \"n%d\" { policy = \"write\" }\n", i)
	}
	for name, text := range map[string]string{
		"many rules":      nodes.String() + `node_prefix "" { policy = "write" }`,
		"a repeated rule": strings.Repeat("key \"a\" { policy = \"read\" }\n", 2000),
		"many warnings about a long name": `service "` + strings.Repeat("s", 30_000) + `" { policy = "read"` +
			strings.Repeat("\nintentions = \"read\"", 1500) + "}",
	} {
		var err error
		cost := testkit.Allocated(func() { _, err = aclrules.Translate("rules", text) })
		require.NoError(t, err, name)
		require.Less(t, cost, 200*len(text), name)
	}
}
