package api

import (
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// services writes the services. A service with a single instance of the same name is written in the
// short form. Others have all instances in "instances", and also the fields of the first one, for
// readers that expect the short form.
func (x *exporter) services() error {
	x.first = true
	var same []registry.Instance
	flush := func() error {
		if len(same) == 0 {
			return nil
		}
		err := x.service(same)
		same = same[:0]
		return err
	}
	err := x.v.Services(func(in registry.Instance) error {
		if len(same) > 0 && same[0].Name != in.Name {
			if err := flush(); err != nil {
				return err
			}
		}
		same = append(same, in)
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

func (x *exporter) service(all []registry.Instance) error {
	c, name := x.c, all[0].Name
	x.name([]byte(name), true)
	c.out = append(appendString(c.out, `{"name":`, name), ',')
	c.out = c.appendRegistration(c.out, all[0].Service)
	if len(all) > 1 || all[0].Id != name {
		c.out = append(c.out, `,"instances":[`...)
		for i := range all {
			c.out = append(append(c.out, comma(i)...), '{')
			c.out = append(c.appendRegistration(c.out, all[i].Service), '}')
			if err := x.push(); err != nil {
				return err
			}
		}
		c.out = append(c.out, ']')
	}
	c.out = append(c.out, '}')
	return x.push()
}

// appendRegistration appends the registration of an instance, without braces. The node is left out,
// because the node that imports the instance runs its checks. An import needs the complete targets of checks,
// which may have secrets, so they are for those who may register the same checks.
func (c *call) appendRegistration(dst []byte, s *record.Service) []byte {
	if s.Id != s.Name {
		dst = append(appendString(dst, `"id":`, s.Id), ',')
	}
	dst = appendString(dst, `"address":`, s.Address)
	dst = appendUint(dst, `,"port":`, uint64(s.Port))
	for i, tag := range s.Tags {
		if i == 0 {
			dst = append(dst, `,"tags":[`...)
		}
		dst = appendString(dst, comma(i), tag)
	}
	if len(s.Tags) > 0 {
		dst = append(dst, ']')
	}
	for i, p := range s.Meta {
		if i == 0 {
			dst = append(dst, `,"meta":{`...)
		}
		dst = append(appendString(dst, comma(i), p.Key), ':')
		dst = appendString(dst, "", p.Value)
	}
	if len(s.Meta) > 0 {
		dst = append(dst, '}')
	}
	dst = appendTTL(dst, s.Ttl)
	if len(s.Data) > 0 {
		dst = appendText(dst, `,"data":`, `,"data_encoding":"base64"`, s.Data)
	}
	complete := c.who.AllowsName(acl.Services, []byte(s.Name), acl.Write) && c.who.Allows(acl.Checks, acl.Write)
	for i, check := range s.Checks {
		if i == 0 {
			dst = append(dst, `,"checks":[`...)
		}
		dst = append(appendDefinition(append(append(dst, comma(i)...), '{'), check, complete), '}')
	}
	if len(s.Checks) > 0 {
		dst = append(dst, ']')
	}
	return dst
}

// appendDefinition appends the definition and the status of a check.
func appendDefinition(dst []byte, c *record.Check, complete bool) []byte {
	kind := command.Check_Kind(c.Kind)
	dst = appendString(dst, `"id":`, c.Id)
	if c.Name != "" {
		dst = appendString(dst, `,"name":`, c.Name)
	}
	dst = appendString(dst, `,"status":`, checkStatuses[command.Check_Status(c.Status)])
	if !nodeRuns(kind) {
		return appendReported(dst, c)
	}
	target := c.Target
	if !complete {
		target = command.ShownTarget(target)
	}
	dst = appendString(dst, `,"`+checkKinds[kind]+`":`, target)
	dst = appendDuration(dst, `,"interval":`, time.Duration(c.Interval))
	dst = appendDuration(dst, `,"timeout":`, time.Duration(min(c.Timeout, c.Interval))) // only /v1 accepts a longer one
	if c.PassingAfter > 0 {
		dst = appendUint(dst, `,"passing_after":`, uint64(c.PassingAfter))
	}
	if c.CriticalAfter > 0 {
		dst = appendUint(dst, `,"critical_after":`, uint64(c.CriticalAfter))
	}
	return dst
}
