package dns_test

import (
	"testing"

	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestAStoredAddressMayHaveWhiteSpace(t *testing.T) {
	r := start(t, dns.Config{})
	r.addService(&record.Service{Name: "web", Id: "1", Address: "10.0.0.7 \r\n"})
	r.want("web.service.consul. A", "NOERROR", "web.service.consul. 0 IN A 10.0.0.7")
}
