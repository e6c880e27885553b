package browser

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"
)

// values finds a setting by its value in a nested configuration.
func values(c *console) {
	for _, service := range []string{"cart", "checkout"} {
		c.put(fmt.Sprintf("nested/%s/db/primary/host", service), service+".db.internal")
	}
	c.put("nested/banner", markup+strings.Repeat("wide", 1000))
	c.put("nested/logo", "\x89PNG\x00")
	c.open("keys?prefix=nested/", "checkout/")
	c.submit("Keys with values", "checkout.db.internal")
	c.see("89 50 4e 47 00")
	c.look("values")
	c.fill("[name=q]", "CART.DB")
	c.submit("Search", "cart/db/primary/host")
	require.Equal(c, "1,cart.db", c.js(`return [all('samp').length, $('mark').innerText]`))
	c.submit("cart/db/primary/host", "Changed at")
}
