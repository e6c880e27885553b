package login

import (
	"fmt"
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/security/acl"
)

const gitHub = "token.actions.githubusercontent.com"

// ownerClaims has the issuers that give anyone a JWT with any audience. For each it lists the
// claims whose values belong to one customer. GitHub's job_workflow_ref is not one of them, because
// any repository can call a public workflow.
var ownerClaims = map[string][]string{
	gitHub: {
		"repository_id", "repository_owner_id", "enterprise_id",
		"repository", "repository_owner", "enterprise", "workflow_ref",
	},
	"gitlab.com":          {"project_id", "namespace_id", "project_path", "namespace_path", "sub"},
	"agent.buildkite.com": {"organization_id", "pipeline_id", "organization_slug", "sub"},
	"accounts.google.com": {"sub", "email", "hd", "/google/compute_engine/project_id"},
	"app.terraform.io": {
		"terraform_organization_id", "terraform_project_id", "terraform_workspace_id",
		"terraform_organization_name", "terraform_full_workspace", "sub",
	},
}

// checkOwner refuses a rule that would admit all customers of a shared issuer. It is not part of
// acl.ParseLoginRule, because a new entry in ownerClaims must not invalidate a stored rule.
func checkOwner(rule *acl.LoginRule) error {
	host := strings.TrimPrefix(rule.Issuer, "https://")
	owners, shared := ownerClaims[host]
	if !shared {
		return nil
	}
	for _, name := range owners {
		if requiredValue(rule, name) != "" {
			return nil
		}
	}
	// A repository on GitHub can choose the parts of its subject, such as only "environment:prod".
	firstPart, _, _ := strings.Cut(requiredValue(rule, "sub"), ":")
	if host == gitHub && (firstPart == "repo" || slices.Contains(owners, firstPart)) {
		return nil
	}
	return fmt.Errorf("anyone can get a JWT from %s, and the rule names no owner: add one of these to claims: %s",
		rule.Issuer, strings.Join(owners, ", "))
}
