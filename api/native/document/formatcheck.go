package document

import (
	"fmt"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/convert"
)

// check has the fields of a native check, and those that only /v1 or the server sets.
type check struct {
	wire.CheckSpec
	Output           string              `json:"output,omitzero"`
	NodeScoped       bool                `json:"node_scoped,omitzero"`
	Notes            string              `json:"notes,omitzero"`
	DeregisterAfter  wire.Duration       `json:"deregister_after,omitzero"`
	Method           string              `json:"method,omitzero"`
	Headers          map[string][]string `json:"headers,omitempty"`
	Body             string              `json:"body,omitzero"`
	WarningAfter     uint32              `json:"warning_after,omitzero"`
	DisableRedirects bool                `json:"disable_redirects,omitzero"`
	Confined         bool                `json:"confined,omitzero"`
	Extra            string              `json:"extra,omitzero"`
}

func checksOf(all []*record.Check) (checks []check) {
	for _, c := range all {
		out := check{
			CheckSpec: wire.CheckSpec{
				ID:          &c.Id,
				Name:        c.Name,
				Status:      new(c.Status.Name()),
				CheckFields: convert.CheckFields(c),
			},
			Output:           c.Output,
			NodeScoped:       c.NodeScoped,
			Notes:            c.Notes,
			DeregisterAfter:  wire.Duration(c.DeregisterAfter),
			Method:           c.Method,
			Headers:          map[string][]string{},
			Body:             c.Body,
			Confined:         c.Confined,
			Extra:            string(c.Extra),
			WarningAfter:     c.WarningAfter,
			DisableRedirects: c.DisableRedirects,
		}
		for _, h := range c.Headers {
			out.Headers[h.Name] = h.Values
		}
		checks = append(checks, out)
	}
	return checks
}

func checkRecords(checks []check) (all []*record.Check, err error) {
	for i, c := range checks {
		out, err := convert.ParseCheck(fmt.Sprintf("checks[%d].", i), c.CheckSpec)
		if err != nil {
			return nil, err
		}
		out.Output = c.Output
		out.NodeScoped = c.NodeScoped
		out.Notes = c.Notes
		out.DeregisterAfter = int64(c.DeregisterAfter)
		out.Method = c.Method
		out.Headers = record.HeadersOf(c.Headers)
		out.Body = c.Body
		out.WarningAfter = c.WarningAfter
		out.DisableRedirects = c.DisableRedirects
		out.Confined = c.Confined
		out.Extra = []byte(c.Extra)
		all = append(all, out)
	}
	return all, nil
}
