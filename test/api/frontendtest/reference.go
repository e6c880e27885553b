package frontendtest

import (
	"os"
	"path/filepath"
	"regexp"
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
)

// ForHosts reports whether a route, such as "PUT /hosts/{name}", is one that consul/ adds to the
// native API. The reference describes these routes among the others.
func ForHosts(route string) bool { return strings.Contains(route, " /hosts/") }

// ReferenceHasExactlyTheRoutes checks that the reference describes each of the served routes, and
// names no other. It reads only the mentions of routes for which selected is true.
func ReferenceHasExactlyTheRoutes(t *testing.T, served []api.Route, selected func(route string) bool) {
	t.Helper()
	text := Reference(t)
	routes := routePermissions(served)
	for _, mention := range routeMention.FindAllStringSubmatch(text, -1) {
		if selected(mention[1]) {
			require.Contains(t, routes, mention[1], "a documented route does not exist")
		}
	}

	// A row in the table of permissions is not a description.
	text = strings.Replace(text, Section(t, text, "Permissions"), "", 1)
	for _, mention := range routeMention.FindAllStringSubmatch(text, -1) {
		delete(routes, mention[1])
	}
	require.Empty(t, routes, "routes without a description")
}

// ReferenceHasExactlyThePermissions checks that the table of permissions has each of the served
// routes once, with the permission that the server requires. It reads only the routes for which
// selected is true.
func ReferenceHasExactlyThePermissions(t *testing.T, served []api.Route, selected func(route string) bool) {
	t.Helper()
	table := Section(t, Reference(t), "Permissions")
	documented := map[string]string{}
	for _, row := range permissionRow.FindAllStringSubmatch(table, -1) {
		for route := range strings.SplitSeq(row[1], ", ") {
			route = strings.Trim(route, "`")
			require.NotContains(t, documented, route)
			if selected(route) {
				documented[route] = row[2]
			}
		}
	}
	require.Equal(t, routePermissions(served), documented)
}

// Reference returns the text of docs/http-api.md and of the pages of its subjects. The
// test's package must be two directories below the root.
func Reference(t *testing.T) string {
	t.Helper()
	paths, err := filepath.Glob("../../docs/http-*.md")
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
func routePermissions(routes []api.Route) map[string]string {
	permissions := map[string]string{}
	for _, route := range routes {
		name := route.Method + " " + strings.ReplaceAll(route.Pattern, "{session}", "{id}")
		permissions[name] = apitest.DescribePermission(route.Permission)
	}
	return permissions
}

// Section returns the text below a heading.
func Section(t *testing.T, text, heading string) string {
	t.Helper()
	_, text, found := strings.Cut(text, "\n## "+heading+"\n")
	require.True(t, found, heading)
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}
