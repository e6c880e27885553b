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
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// errorRow captures the status and the code.
var errorRow = regexp.MustCompile(`(?m)^\| (\d{3}) \| ([^|]*) \|`)

func notForHosts(route string) bool { return !frontendtest.ForHosts(route) }

func TestTheReferenceHasExactlyTheRoutes(t *testing.T) {
	t.Parallel()
	frontendtest.ReferenceHasExactlyTheRoutes(t, nativeRoutes(apitest.NewLocal(t)), notForHosts)
}

func TestTheReferenceHasExactlyThePermissions(t *testing.T) {
	t.Parallel()
	frontendtest.ReferenceHasExactlyThePermissions(t, nativeRoutes(apitest.NewLocal(t)), notForHosts)
}

// The tables of errors have every code with its status, and no other code.
func TestTheReferenceHasExactlyTheErrorCodes(t *testing.T) {
	t.Parallel()
	missing := maps.Clone(api.Statuses)
	for _, row := range errorRow.FindAllStringSubmatch(frontendtest.Reference(t), -1) {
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
	for _, dir := range []string{
		"api", "api/internal/*", "api/jsonbody", "api/native", "api/native/document", "service", "service/*",
		"service/internal/*", "consul", "consul/catalog",
	} {
		more, err := filepath.Glob("../../" + dir + "/*.go")
		require.NoError(t, err)
		files = append(files, more...)
	}
	errorCode := regexp.MustCompile(`(?:Code: |Code, \w+\.Text = |[ (]New\(|apierror\.New\(|lockFailure\(|refuse\(|` +
		`\{[\w.]+, )"([a-z_]+)"[,)]`)
	codes := 0
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, code := range errorCode.FindAllSubmatch(source, -1) {
			codes++
			require.Contains(t, api.Statuses, string(code[1]), file)
		}
	}
	require.Greater(t, codes, 40)
}
