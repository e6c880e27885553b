package browser

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// shopHosts are the machines of the shop. They exist only in the registry.
var shopHosts = map[string]struct {
	address  string
	zone     string
	services []string
}{
	"web-1": {"10.0.1.11", "a", []string{"storefront"}},
	"web-2": {"10.0.2.11", "b", []string{"storefront"}},
	"app-1": {"10.0.1.21", "a", []string{"cart", "checkout", "payments", "search"}},
	"app-2": {"10.0.2.21", "b", []string{"cart", "checkout", "payments", "search"}},
	"app-3": {"10.0.3.21", "c", []string{"cart", "checkout", "payments", "search"}},
}

var shopPorts = map[string]int{
	"storefront": 443,
	"cart":       8081,
	"checkout":   8082,
	"payments":   8083,
	"search":     8084,
}

var shopSettings = map[string]string{
	"shop/cart/max-items":       "50",
	"shop/cart/lifetime":        "72h",
	"shop/features/gift-cards":  "off",
	"shop/features/wish-list":   "on",
	"shop/payments/currencies":  "EUR,GBP,USD",
	"shop/payments/retries":     "3",
	"shop/search/page-size":     "24",
	"shop/storefront/banner":    "New arrivals",
	"shop/storefront/languages": "en,de,fr",
}

// shop is the cluster of an online shop, which the screenshots show. Its strings are the secrets
// of tokens.
type shop struct {
	*console
	admin  string
	deploy string
	maria  string
	jonas  string
}

// startShop starts three nodes with continuous backup, and adds tokens, keys and services.
func startShop(t *testing.T) *shop {
	t.Helper()
	bucket := s3test.Start()
	t.Cleanup(bucket.Close)
	settings := []string{"KONSUL_BACKUP_DESTINATION", "s3://" + s3test.Bucket + "/shop"}
	for _, variable := range bucket.Env() {
		name, value, _ := strings.Cut(variable, "=")
		settings = append(settings, name, value)
	}
	s := &shop{admin: strings.TrimSpace(harness.NewSecret())}
	s.console = start(t, s.admin, settings...)

	readAll := map[string]client.Level{"": "read"}
	writeShop := map[string]client.Level{"shop/": "write"}
	// Without this policy the overview has a warning.
	s.ok(s.api.ACL().SetPolicy(s.Context(), "dns", "", client.Rules{Services: readAll}))
	s.deploy = s.token("deploy", "CI pipeline", client.Rules{Keys: writeShop})
	s.jonas = s.token("jonas", "marketing", client.Rules{Keys: writeShop})
	s.maria = s.token("maria", "operations", client.Rules{
		Keys:     writeShop,
		Services: readAll,
		Checks:   "read",
		Sessions: "read",
		Cluster:  "read",
		Data:     "write",
		ACL:      "read",
	})

	for key, value := range shopSettings {
		s.putAs(s.deploy, key, value, "Set up the shop")
	}
	s.apply(s.deploy, goodConfig, "Configure the checkout")
	for name, host := range shopHosts {
		for _, service := range host.services {
			s.report(name, service, "passing", "200 OK")
		}
	}
	return s
}

func (s *shop) putAs(secret, key, value, message string) {
	s.Helper()
	s.ok(s.api.WithToken(secret).Put(s.Context(), key, []byte(value), client.Message(message)))
}

// report registers the instance of a service on a host, with the result of its check.
func (s *shop) report(host, service, status, output string) {
	s.Helper()
	type object = map[string]any
	id := service + "-" + host
	body := object{
		"Node":     host,
		"Address":  shopHosts[host].address,
		"NodeMeta": object{"zone": shopHosts[host].zone},
		"Service": object{
			"ID":      id,
			"Service": service,
			"Port":    shopPorts[service],
			"Tags":    []string{"production"},
		},
		"Checks": []object{
			{"Name": service + "-ready", "ServiceID": id, "Status": status, "Output": output},
			{"Name": "disk", "Status": "passing", "Output": "41% of /var used"},
		},
	}
	admin := s.node.As(s.admin)
	testkit.Eventually(s, "the registration of "+id, func() error {
		response, err := admin.SendJSON(s.Context(), http.MethodPut, "/v1/catalog/register", body)
		if err != nil {
			return err
		}
		return response.Want(http.StatusOK)
	})
}

// editConfiguration makes changes of several authors, spread over a period.
func (s *shop) editConfiguration(period time.Duration) {
	s.Helper()
	const rates = `{
  "currency": "EUR",
  "standard": 4.90,
  "express": %.2f,
  "free_above": %d
}`
	edits := []struct{ secret, key, value, message string }{
		{s.deploy, "shop/shipping/rates.json", fmt.Sprintf(rates, 9.90, 50), "Add the shipping rates"},
		{s.jonas, "shop/shipping/rates.json", fmt.Sprintf(rates, 9.90, 30), "Lower the limit for free shipping"},
		{s.jonas, "shop/storefront/banner", "Free shipping above 30 euros", "Announce free shipping"},
		{s.deploy, "shop/features/gift-cards", "on", "Launch gift cards"},
		{s.maria, "shop/shipping/rates.json", fmt.Sprintf(rates, 12.50, 30), "Follow the carrier's new price"},
	}
	for _, edit := range edits {
		s.putAs(edit.secret, edit.key, edit.value, edit.message)
		harness.Hold(s.Context(), period/time.Duration(len(edits)))
	}
}

// startTraffic reads settings and writes the progress of jobs until the test ends. The jobs are
// outside shop/, so that they do not fill the page Activity. Errors are ignored: the overview
// shows whether the cluster is healthy.
func (s *shop) startTraffic() {
	ctx := s.Context()
	// The charts count only the requests to the node that shows them.
	node := s.node.As(s.admin)
	var clients sync.WaitGroup
	s.Cleanup(clients.Wait)
	clients.Go(func() {
		for ctx.Err() == nil {
			_, _ = node.Read(ctx, "shop/features/gift-cards", "")
			harness.Hold(ctx, rand.N(30*time.Millisecond))
		}
	})
	clients.Go(func() {
		for offset := 0; ctx.Err() == nil; offset++ {
			key := fmt.Sprint("jobs/orders/partition-", offset%256)
			_, _ = node.Put(ctx, key, fmt.Append(nil, offset), "")
			harness.Hold(ctx, rand.N(80*time.Millisecond))
		}
	})
}
