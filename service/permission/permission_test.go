package permission

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/acl"
)

func TestScopes(t *testing.T) {
	rules, err := acl.Parse([]byte(`{"keys":{"app/":"write","app/secret/":"deny"},"cluster":"read"}`))
	require.NoError(t, err)
	who := &acl.Identity{Token: &acl.Token{ID: "app"}, Permissions: acl.Combine(rules)}
	for _, c := range []struct {
		p    Permission
		name string
		met  bool
	}{
		{Permission{}, "", false},
		{Open, "", true},
		{AnyToken, "", true},
		{On(acl.Cluster, acl.Read), "", true},
		{On(acl.Cluster, acl.Write), "", false},
		{OnNamed(acl.Keys, acl.Write), "app/a", true},
		{OnNamed(acl.Keys, acl.Read), "app/secret/a", false},
		{OnEach(acl.Read, acl.Services, acl.Keys), "", true},
		{OnEach(acl.Read, acl.Keys), "other/", false},
		{OnAll(acl.Keys, acl.Write), "app/public/", true},
		{OnAll(acl.Keys, acl.Write), "app/", false},
	} {
		p := c.p.For([]byte(c.name))
		assert.Equal(t, c.met, p.MetBy(who), p.String())
	}
}
