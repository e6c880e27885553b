package command

// QuotaFor returns the value of Header.RegistryQuota for an entry of a type: quota if the entry can
// make the registry grow, and otherwise 0.
func QuotaFor(t Type, quota uint64) uint64 {
	switch t {
	case Type_TYPE_SERVICE_SET, Type_TYPE_CHECK_SET, Type_TYPE_CHECK_UPDATE, Type_TYPE_NODE_SET, Type_TYPE_BATCH:
		return quota
	}
	return 0
}

// AlmostFull returns the cost of the registry from which long outputs of checks are cut.
func AlmostFull(quota uint64) uint64 { return quota - quota/10 }
