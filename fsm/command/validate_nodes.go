package command

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/record"
)

func validateNode(m *record.Node) error {
	if err := cmp.Or(checkSegment("id", m.Id), checkSegment("name", m.Name)); err != nil {
		return err
	}
	if err := notShared(m.Id, m.Name, m.Uuid); err != nil {
		return err
	}
	if err := checkText("address", m.Address, MaxServiceAddressLen); err != nil {
		return err
	}
	if err := optional(checkSegment, "uuid", m.Uuid); err != nil {
		return err
	}
	if err := checkPairs("addresses", m.Addresses); err != nil {
		return err
	}
	return checkPairs("meta", m.Meta)
}

func (m *NodeDelete) validate() error { return cmp.Or(checkSegment("id", m.Id), notShared(m.Id)) }

// notShared refuses the names of the shared node, whose record only apply writes.
func notShared(names ...string) error {
	if slices.ContainsFunc(names, record.NamesShared) {
		return &InvalidError{
			Field:   "node",
			Problem: "has the name or the id of the shared node " + record.SharedNode + ": choose another one",
		}
	}
	return nil
}

func (m *UserEvent) validate() error {
	if err := cmp.Or(checkSegment("id", m.Id), checkSegment("name", m.Name)); err != nil {
		return err
	}
	if n := len(m.Recipients); n > MaxEventRecipients {
		return &LimitError{What: "agents that the filters select", Limit: MaxEventRecipients, Got: n}
	}
	if !slices.IsSorted(m.Recipients) { // readers use a binary search
		return &InvalidError{Field: "recipients", Problem: "must be sorted"}
	}
	if n := len(m.Payload); n > MaxEventPayload {
		return &LimitError{What: "payload", Limit: MaxEventPayload, Got: n}
	}
	for _, f := range []struct{ name, text string }{
		{"node_filter", m.NodeFilter}, {"service_filter", m.ServiceFilter}, {"tag_filter", m.TagFilter},
	} {
		if err := checkText(f.name, f.text, MaxDescriptionLen); err != nil {
			return err
		}
	}
	return nil
}

func (m *Batch) validate() error {
	switch {
	case len(m.Parts) == 0:
		return &InvalidError{Field: "parts", Problem: "are missing"}
	case len(m.Parts) > MaxParts:
		return &LimitError{What: "parts", Limit: MaxParts, Got: len(m.Parts)}
	case len(m.Expect) > MaxParts:
		return &LimitError{What: "expect", Limit: MaxParts, Got: len(m.Expect)}
	}
	for i, e := range m.Expect {
		if err := e.validate(); err != nil {
			return inList(err, "expect", i)
		}
	}
	transactions := 0
	for i, p := range m.Parts {
		t, message := p.Command()
		if message == nil {
			return &InvalidError{Field: fmt.Sprintf("parts[%d]", i), Problem: "must have exactly one command"}
		}
		if err := Validate(t, message); err != nil {
			return inList(err, "parts", i)
		}
		if p.ServiceDelete != nil && p.ServiceDelete.Id == "" {
			return &InvalidError{
				Field:   fmt.Sprintf("parts[%d].id", i),
				Problem: "is missing: a batch deregisters one instance at a time",
			}
		}
		if p.Txn != nil {
			transactions++
			if len(p.Txn.Else) > 0 {
				return &InvalidError{
					Field:   fmt.Sprintf("parts[%d].else", i),
					Problem: "is not for a batch, which has no effect if the comparisons do not hold",
				}
			}
		}
	}
	if transactions > 1 { // the limits on the result are those of one transaction
		return &LimitError{What: "transactions", Limit: 1, Got: transactions}
	}
	return nil
}

func (e *Expect) validate() error {
	if e == nil {
		return &InvalidError{Field: "expectation", Problem: "is missing"}
	}
	if e.Service != "" {
		if e.Node != "" || e.Check != "" {
			return &InvalidError{Field: "node and check", Problem: "are not for an instance"}
		}
		return cmp.Or(checkSegment("service", e.Service), checkID("instance", e.Instance))
	}
	if e.Instance != "" {
		return &InvalidError{Field: "service", Problem: "is missing"}
	}
	if err := checkSegment("node", e.Node); err != nil {
		return err
	}
	return optional(checkID, "check", e.Check)
}
