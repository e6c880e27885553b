package api_test

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
)

var (
	// routeMention matches a route in code font, and captures it without its query.
	routeMention = regexp.MustCompile("`([A-Z]+ /[^`? ]*)")
	// permissionRow captures the routes and their permission.
	permissionRow = regexp.MustCompile("(?m)^\\| (`[A-Z]+ /.*) \\| (.*) \\|$")
	// errorRow captures the status and the code.
	errorRow = regexp.MustCompile(`(?m)^\| (\d{3}) \| ([^|]*) \|`)
)

// The reference describes every route, and names no other.
func TestTheReferenceHasExactlyTheRoutes(t *testing.T) {
	t.Parallel()
	text := reference(t)
	routes := routePermissions(t)
	for _, mention := range routeMention.FindAllStringSubmatch(text, -1) {
		require.Contains(t, routes, mention[1], "a documented route does not exist")
	}

	// A row in the table of permissions is not a description.
	text = strings.Replace(text, section(t, text, "Permissions"), "", 1)
	for _, mention := range routeMention.FindAllStringSubmatch(text, -1) {
		delete(routes, mention[1])
	}
	require.Empty(t, routes, "routes without a description")
}

// The table of permissions has every route once, with the permission that the server requires.
func TestTheReferenceHasExactlyThePermissions(t *testing.T) {
	t.Parallel()
	table := section(t, reference(t), "Permissions")
	documented := map[string]string{}
	for _, row := range permissionRow.FindAllStringSubmatch(table, -1) {
		for route := range strings.SplitSeq(row[1], ", ") {
			route = strings.Trim(route, "`")
			require.NotContains(t, documented, route)
			documented[route] = row[2]
		}
	}
	require.Equal(t, routePermissions(t), documented)
}

// The tables of errors have every code with its status, and no other code.
func TestTheReferenceHasExactlyTheErrorCodes(t *testing.T) {
	t.Parallel()
	missing := maps.Clone(api.Statuses)
	for _, row := range errorRow.FindAllStringSubmatch(reference(t), -1) {
		code := strings.Trim(row[2], "`")
		require.Contains(t, api.Statuses, code, "a documented code does not exist")
		require.Equal(t, strconv.Itoa(api.Statuses[code]), row[1], code)
		delete(missing, code)
	}
	require.Empty(t, missing, "codes without a row")
}

// Every code that the source of the API has gets its own status.
func TestEveryCodeHasAStatus(t *testing.T) {
	t.Parallel()
	var files []string
	for _, dir := range []string{"api", "api/internal/*", "api/jsonbody", "api/native", "api/native/document", "service", "service/*", "service/internal/*", "consul", "consul/catalog"} {
		more, err := filepath.Glob("../../" + dir + "/*.go")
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

// reference returns the text of docs/reference/http-api.md and of the pages of its subjects.
func reference(t *testing.T) string {
	t.Helper()
	paths, err := filepath.Glob("../../docs/reference/http-*.md")
	require.NoError(t, err)
	var text strings.Builder
	for _, path := range paths {
		page, err := os.ReadFile(path)
		require.NoError(t, err)
		text.Write(page)
	}
	return text.String()
}

// routePermissions returns the permission of each route, both as the reference spells them.
func routePermissions(t *testing.T) map[string]string {
	t.Helper()
	permissions := map[string]string{}
	for _, route := range nativeRoutes(apitest.NewLocal(t)) {
		name := route.Method + " " + strings.ReplaceAll(route.Pattern, "{session}", "{id}")
		permissions[name] = apitest.DescribePermission(route.Permission)
	}
	return permissions
}

// section returns the text below a heading.
func section(t *testing.T, text, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(text, "\n## "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}
