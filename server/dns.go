package server

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/service"
)

// startDNS starts the DNS server. Several nodes on one machine have the same default address, so
// the node also starts if that is in use. An address that was configured must be free.
func (s *Server) startDNS(svc *service.Service, metrics prometheus.Registerer) (err error) {
	cfg := s.cfg.DNS
	log := s.log.Named("dns")
	if cfg.Addr == "" {
		return nil
	}
	s.dns, err = dns.Start(s.dnsConfig(metrics), svc.Registry.Discovery())
	switch {
	case err == nil:
		log.Info("serving", "addr", s.dns.Addr(), "domain", cfg.Domain)
	case s.cfg.IsSet("dns.addr"):
		return fmt.Errorf("listening on %s for DNS: %w: "+
			"choose another address with --dns-addr (dns.addr, KONSUL_DNS_ADDR), or an empty one for no DNS",
			cfg.Addr, err)
	default:
		log.Warn("this node answers no DNS queries, because its default address cannot be used: "+
			"choose another with --dns-addr (dns.addr, KONSUL_DNS_ADDR)", "error", err)
	}
	return nil
}

func (s *Server) dnsConfig(metrics prometheus.Registerer) dns.Config {
	cfg := s.cfg.DNS
	return dns.Config{
		Addrs:            []string{cfg.Addr},
		Domain:           cfg.Domain,
		Datacenter:       s.cfg.Datacenter,
		Recursors:        cfg.Servers(),
		TTL:              cfg.TTL,
		OnlyPassing:      cfg.OnlyPassing,
		MaxUDPSize:       cfg.MaxUDPSize,
		MaxPublicUDPSize: cfg.MaxPublicUDPSize,
		Logger:           s.log.Named("dns"),
		Registerer:       metrics,
	}
}
