package orders

import (
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/server/servertest"
)

func TestNumbersNeedOnlyTheKeysOfOrders(t *testing.T) {
	t.Parallel()
	admin := servertest.New(t, servertest.WithTokens()).Client()
	rules := client.Rules{Keys: map[string]client.Level{"orders/": client.LevelWrite}}
	_, err := admin.ACL().SetPolicy(t.Context(), "orders", "", rules)
	if err != nil {
		t.Fatal(err)
	}
	token, err := admin.ACL().CreateToken(t.Context(), client.TokenSpec{
		Policies: []string{"orders"},
	})
	if err != nil {
		t.Fatal(err)
	}
	wantNumber(t, admin.WithToken(token.Secret), "first", 1)
}
