package v1_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each filter is refused as the client's mistake, or selects whole elements of the response.
func FuzzFilter(f *testing.F) {
	for _, filter := range []string{
		"Service.Port == 80 and not (Service.Meta.zone != a)", `Service.ID matches "^w[0-9]{1,3}$"`,
		"any Checks as c { c.Status == passing or c.Interval is empty }", "v1 in Service.Tags", "((", "Port===",
	} {
		f.Add(filter)
	}
	f.Fuzz(func(t *testing.T, filter string) {
		s, _ := startConsul(t)
		s.Put("/v1/catalog/register", `{"Node":"n","Address":"10.0.0.1",
			"Service":{"ID":"w1","Service":"web","Port":80,"Tags":["v1"],"Meta":{"zone":"a"}},
			"Check":{"CheckID":"c","ServiceID":"w1","Status":"passing"}}`).Want(200)
		all := s.Get("/v1/health/service/web").Want(200)
		a := s.Get("/v1/health/service/web?filter=" + url.QueryEscape(filter[:min(len(filter), 2<<10)]))
		if a.Status != http.StatusBadRequest {
			require.Contains(t, []string{"[]", "[]\n", string(all.Body)}, string(a.Want(200).Body))
		}
	})
}
