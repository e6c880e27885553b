package admission

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// Clients that are gone take no memory, however many there were.
func TestClientsAreForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate, many = 10, 50_000
		for _, limit := range []int{0, rate} {
			cs := newClients(Config{ClientShare: 100, MaxInFlight: 1, MaxWaiting: 1, ClientRate: limit})
			most := 0
			for i := range many {
				id := addressOf(fmt.Sprintf("10.%d.%d.%d:1", i>>16, i>>8&255, i&255))
				if err := cs.begin(id); err != nil {
					t.Fatal(err)
				}
				if err := cs.begin(id); !errors.Is(err, errClientRequests) {
					t.Fatalf("a second request: %v", err)
				}
				cs.end(id)
				most = max(most, len(cs.by))
				if i == many/2 {
					time.Sleep(time.Second / rate) // now all may ask as often as a new client
				}
			}
			if want := map[int]int{0: 1, rate: many * 3 / 4}[limit]; most > want {
				t.Errorf("with a rate of %d, %d clients are remembered, want at most %d", limit, most, want)
			}
		}
	})
}

// A token counts as a client, whatever addresses it comes from.
func TestWaitsOfAToken(t *testing.T) {
	cs := newClients(Config{ClientShare: 50, MaxInFlight: 4, MaxWaiting: 4})
	token := clientID{token: "t"}
	first, err1 := cs.wait(token)
	_, err2 := cs.wait(token)
	_, err3 := cs.wait(token)
	if err1 != nil || err2 != nil || !errors.Is(err3, errClientWaits) {
		t.Fatalf("%v, %v, %v", err1, err2, err3)
	}
	if _, err := cs.wait(clientID{token: "other"}); err != nil {
		t.Fatal(err)
	}
	first()
	if _, err := cs.wait(token); err != nil {
		t.Fatal(err)
	}
}

// A client without an IP address, as on a Unix socket, uses nothing when its requests have ended.
func TestClientWithoutAddress(t *testing.T) {
	l := newRequests(Config{ClientShare: 50, MaxInFlight: 4, MaxWaiting: 4})
	for range 10 {
		var r counted
		if err := l.begin(&r, addressOf("@")); err != nil {
			t.Fatal(err)
		}
		l.end(&r)
	}
	if used := l.inFlight.Load(); used != 0 || len(l.clients.by) != 0 {
		t.Errorf("%d requests and %d clients are still counted", used, len(l.clients.by))
	}
}
