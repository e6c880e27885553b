package command

import "slices"

// Grows reports whether applying an entry may add data to the state. A leader with little disk
// space refuses such entries. It still accepts deletions, ticks, markers of backups, renewals,
// logins and new secrets, and changes of members' addresses, so that a member can move and a node
// with more space can join. Grows is true for an entry that cannot be decoded.
func Grows(entry []byte) bool {
	e, err := Decode(entry)
	if err != nil {
		return true
	}
	switch e.Type {
	case Type_TYPE_TICK, Type_TYPE_BACKUP_MARKER, Type_TYPE_MEMBER_SET, Type_TYPE_MEMBER_REMOVE,
		Type_TYPE_SERVICE_DELETE, Type_TYPE_HEARTBEAT, Type_TYPE_CHECK_DELETE, Type_TYPE_CHECK_UPDATE,
		Type_TYPE_SESSION_RENEW, Type_TYPE_SESSION_DESTROY, Type_TYPE_LOCK_DELAY_END, Type_TYPE_NODE_DELETE,
		Type_TYPE_HISTORY_DROP:
		return false
	case Type_TYPE_BATCH:
		var b Batch
		return Unmarshal(e.Payload, &b) != nil || slices.ContainsFunc(b.Parts, growPart)
	case Type_TYPE_ACL:
		var a Acl
		if Unmarshal(e.Payload, &a) != nil {
			return true
		}
		switch a.Step {
		case Acl_SET_POLICY, Acl_SET_LOGIN_RULE, Acl_CREATE_TOKEN, Acl_BOOTSTRAP:
			return true
		}
		return false
	case Type_TYPE_RESTORE:
		var r Restore
		return Unmarshal(e.Payload, &r) != nil || r.Step != Restore_ABORT
	case Type_TYPE_TXN:
		var t Txn
		return Unmarshal(e.Payload, &t) != nil || t.Grows()
	case Type_TYPE_BULK:
		var b Bulk
		return Unmarshal(e.Payload, &b) != nil || slices.ContainsFunc(b.Parts, (*Txn).Grows)
	}
	return true
}

// growPart is Grows for a part. The records of members are few, and the sessions of a lost member
// must be able to end.
func growPart(p *Part) bool {
	setsClientNode := p.NodeSet != nil && !p.NodeSet.Member
	if p.ServiceSet != nil || p.CheckSet != nil || setsClientNode {
		return true
	}
	return p.Txn.Grows()
}

// Grows reports whether a branch of t may add data to the state. t may be nil.
func (t *Txn) Grows() bool {
	return slices.ContainsFunc(t.GetThen(), growOp) || slices.ContainsFunc(t.GetElse(), growOp)
}

func growOp(op *Op) bool {
	switch op.Kind {
	case Op_GET, Op_DELETE, Op_DELETE_PREFIX:
		return false
	case Op_RELEASE:
		return op.HasValue
	}
	return true
}
