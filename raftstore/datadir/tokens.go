package datadir

// Tokens says whether the last server on a data directory required tokens.
type Tokens string

// The values of Tokens.
const (
	TokensUnknown  Tokens = "" // a new or restored directory, or one of an earlier version
	TokensRequired Tokens = "required"
	TokensOff      Tokens = "off"
)

// Tokens returns the value that SetTokens has recorded.
func (id *Identity) Tokens() Tokens { return id.record().Tokens }

// SetTokens records whether this node requires tokens. Durable on return.
func (id *Identity) SetTokens(t Tokens) error {
	return id.update(func(rec *clusterRecord) { rec.Tokens = t })
}

// TokensOf is Identity.Tokens for a directory that is not open.
func TokensOf(dir string) Tokens {
	rec, _ := recordIn(dir)
	return rec.Tokens
}
