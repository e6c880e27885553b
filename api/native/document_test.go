package native_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/internal/security/acl"
)

// docs/reference/http-api.md has every route with its permission, and every code.
func TestTheContractIsComplete(t *testing.T) {
	b, err := os.ReadFile("../../docs/reference/http-api.md")
	require.NoError(t, err)
	contract := string(b)

	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| (`[A-Z]+ /.*) \\| (.*) \\|$").FindAllStringSubmatch(section(t, contract, "Tokens"), -1) {
		for route := range strings.SplitSeq(row[1], ", ") {
			documented[strings.Trim(route, "`")] = row[2]
		}
	}
	svc := service.New(service.Config{}, apitest.NewLocal(t), &apitest.Cluster{})
	for _, rt := range native.Surface(svc, native.Config{}).Routes {
		name := rt.Method + " " + strings.ReplaceAll(rt.Pattern, "{session}", "{id}")
		require.Regexp(t, "`"+regexp.QuoteMeta(name)+"[`? ]", contract)
		require.Equal(t, describe(rt.Permission), documented[name], name)
	}
	for code := range api.Statuses {
		require.Contains(t, contract, "`"+code+"`")
	}
}

// Every code that the source of the API has gets its own status.
func TestEveryCodeHasAStatus(t *testing.T) {
	var files []string
	for _, dir := range []string{".", "..", "../internal/*", "../service", "../service/*", "../service/internal/*", "document"} {
		more, err := filepath.Glob(dir + "/*.go")
		require.NoError(t, err)
		files = append(files, more...)
	}
	codes := 0
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, code := range regexp.MustCompile(`(?:Code: |Code, \w+\.Text = |[ (]New\(|apierror\.New\(|lockFailure\(|refuse\(|\{[\w.]+, )"([a-z_]+)"[,)]`).FindAllSubmatch(source, -1) {
			codes++
			require.Contains(t, api.Statuses, string(code[1]), file)
		}
	}
	require.Greater(t, codes, 40)
}

// describe returns a permission as the table in docs/reference/http-api.md has it.
func describe(p permission.Permission) string {
	resources, level, ok := strings.Cut(strings.Replace(p.String(), ` ""`, "", 1), ": ")
	if !ok {
		return p.String()
	}
	text := "`" + strings.ReplaceAll(resources, " or ", ": "+level+"` or `") + ": " + level + "`"
	switch {
	case p.Named():
		text += " for the name"
	case p.About(acl.Keys), p.About(acl.Services):
		text += " for each name"
	}
	return text
}

// section returns the text below a heading.
func section(t *testing.T, text, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(text, "\n## "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}
