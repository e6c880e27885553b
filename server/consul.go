package server

import (
	"github.com/neogan74/konsul/consul/aclrules"
)

// This file has all that a node takes from consul/.

// consulRules translates policies in Consul's language.
var consulRules aclrules.Language
