package registry

import (
	"slices"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Selection selects instances. The zero value selects all.
type Selection struct {
	// Worst is the worst status to select; 0 = any.
	Worst record.Status
	// An instance must have all Tags, and all of Meta. An element of Meta is "key:value".
	Tags, Meta []string
	// FoldTags ignores the case of tags.
	FoldTags bool
}

// Matches reports whether s selects an instance.
func (s *Selection) Matches(in registry.Instance) bool {
	if s.Worst != 0 && in.Status() > s.Worst {
		return false
	}
	for _, want := range s.Meta { // compared as a whole, so that a key may contain a colon
		isWanted := func(p *record.Pair) bool {
			rest, hasKey := strings.CutPrefix(want, p.Key)
			value, hasColon := strings.CutPrefix(rest, ":")
			return hasKey && hasColon && value == p.Value
		}
		if !slices.ContainsFunc(in.Meta, isWanted) {
			return false
		}
	}
	return hasTags(in.Tags, s.Tags, func(a, b string) bool { return a == b || (s.FoldTags && strings.EqualFold(a, b)) })
}

// fewTags is the number of searches in the tags of an instance that cost as much as indexing them.
const fewTags = 8

// hasTags reports whether have has the same tag as each of wanted.
func hasTags(have, wanted []string, same func(a, b string) bool) bool {
	var byLowerCase map[string]string
	for i, want := range wanted {
		if i == fewTags {
			byLowerCase = make(map[string]string, len(have))
			for _, tag := range have {
				byLowerCase[strings.ToLower(tag)] = tag
			}
		}
		if i >= fewTags {
			if tag, ok := byLowerCase[strings.ToLower(want)]; ok && same(tag, want) {
				continue
			}
		}
		if !slices.ContainsFunc(have, func(tag string) bool { return same(tag, want) }) {
			return false
		}
	}
	return true
}
