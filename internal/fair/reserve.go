package fair

// MayGrow is the rule for a pool that can neither revoke capacity nor wait for it, such as one of
// stored records. Such a pool keeps a reserve beyond its limit. MayGrow reports whether an owner
// may take a part of the reserve, after which it holds held in all and free remains.
//
// An owner may hold four times as much as remains. So the largest owner is refused first, and it
// leaves a quarter of its own amount to smaller ones. The factor is part of the log's format.
func MayGrow(held, free int64) bool { return held <= 4*free }
