package convert

import (
	"cmp"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service/apierror"
)

// CheckInstanceAddresses refuses an instance that would be healthy, but missing in DNS. Tagged
// addresses that DNS does not use may have any text: some programs store URLs there.
func CheckInstanceAddresses(s *record.Service) error {
	return checkAddresses(s.Address, func(tag string) string { return registry.TaggedAddress(s, tag) })
}

// CheckNodeAddresses is CheckInstanceAddresses for a node, whose instances may use its addresses.
func CheckNodeAddresses(n *record.Node) error {
	tagged := record.MapOf(n.Addresses)
	return checkAddresses(n.Address, func(tag string) string { return tagged[tag] })
}

func checkAddresses(address string, tagged func(tag string) string) error {
	return cmp.Or(
		checkAddress("address", address),
		checkAddress("tagged address "+registry.LANIPv4, tagged(registry.LANIPv4)),
		checkAddress("tagged address "+registry.LANIPv6, tagged(registry.LANIPv6)),
	)
}

func checkAddress(subject, address string) error {
	switch {
	case len(address) > command.MaxServiceAddressLen:
		return apierror.TooLarge(subject, command.MaxServiceAddressLen)
	case address == "", registry.IsAddress(address):
		return nil
	}
	return apierror.BadRequest("%s %.100q is neither an IP address nor a host name: "+
		"send it without white space, brackets, a scheme or a port", subject, address)
}
