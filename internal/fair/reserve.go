package fair

// MayGrow is the rule for a pool that can neither revoke capacity nor wait for it, such as one of
// stored records. It reports whether a tenant may take more. held is the amount that the tenant
// would then have, and free the capacity that would remain.
//
// A tenant may hold four times as much as remains. So the largest tenant is refused first, and it
// leaves a quarter of its own amount to smaller ones. The state machine applies this rule, so
// another factor needs a new format of the log.
func MayGrow(held, free int64) bool { return held <= 4*free }
