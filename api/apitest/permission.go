package apitest

import (
	"strings"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
)

// DescribePermission returns a permission as the table in docs/http-api.md has it.
func DescribePermission(p permission.Permission) string {
	resources, level, ok := strings.Cut(strings.Replace(p.String(), ` ""`, "", 1), ": ")
	if !ok {
		return p.String()
	}
	text := "`" + strings.ReplaceAll(resources, " or ", ": "+level+"` or `") + ": " + level + "`"
	switch {
	case p.Named():
		text += " for the name"
	case p.About(acl.Keys), p.About(acl.Services):
		text += " for each name"
	}
	return text
}
