package command

import "google.golang.org/protobuf/proto"

// Command returns the command of a part and its type; nil unless the part has exactly one.
func (p *Part) Command() (t Type, m proto.Message) {
	n := 0
	take := func(given bool, of Type, message proto.Message) {
		if given {
			n++
			t, m = of, message
		}
	}
	take(p.GetTxn() != nil, Type_TYPE_TXN, p.GetTxn())
	take(p.GetServiceSet() != nil, Type_TYPE_SERVICE_SET, p.GetServiceSet())
	take(p.GetServiceDelete() != nil, Type_TYPE_SERVICE_DELETE, p.GetServiceDelete())
	take(p.GetCheckSet() != nil, Type_TYPE_CHECK_SET, p.GetCheckSet())
	take(p.GetCheckDelete() != nil, Type_TYPE_CHECK_DELETE, p.GetCheckDelete())
	take(p.GetCheckUpdate() != nil, Type_TYPE_CHECK_UPDATE, p.GetCheckUpdate())
	take(p.GetNodeSet() != nil, Type_TYPE_NODE_SET, p.GetNodeSet())
	take(p.GetNodeDelete() != nil, Type_TYPE_NODE_DELETE, p.GetNodeDelete())
	if n != 1 {
		return Type_TYPE_UNSPECIFIED, nil
	}
	return t, m
}
