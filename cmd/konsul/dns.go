//go:build !windows

package main

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/api/service"
)

// startDNS starts the DNS server. Several nodes on one machine have the same default address, so
// the node also starts if that is in use. An address that was configured must be free.
func (n *node) startDNS(svc *service.Service, metrics prometheus.Registerer) (err error) {
	cfg, log := n.cfg.DNS, n.log.Named("dns")
	if cfg.Addr == "" {
		return nil
	}
	n.dns, err = dns.Start(n.dnsConfig(metrics), svc.Registry.Discovery())
	switch {
	case err == nil:
		log.Info("serving", "addr", n.dns.Addr(), "domain", cfg.Domain)
	case n.cfg.IsSet("dns.addr"):
		return fmt.Errorf("listening on %s for DNS: %w: choose another address with --dns-addr (dns.addr, KONSUL_DNS_ADDR), or an empty one for no DNS", cfg.Addr, err)
	default:
		log.Warn("this node answers no DNS queries, because its default address cannot be used: choose another with --dns-addr (dns.addr, KONSUL_DNS_ADDR)", "error", err)
	}
	return nil
}

func (n *node) dnsConfig(metrics prometheus.Registerer) dns.Config {
	cfg := n.cfg.DNS
	return dns.Config{
		Addr: cfg.Addr, Domain: cfg.Domain, Datacenter: n.cfg.Datacenter, Recursors: cfg.Servers(),
		TTL: cfg.TTL, OnlyPassing: cfg.OnlyPassing, MaxUDPSize: cfg.MaxUDPSize, MaxPublicUDPSize: cfg.MaxPublicUDPSize,
		Logger: n.log.Named("dns"), Registerer: metrics,
	}
}
