package command

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestGrows(t *testing.T) {
	get, del := &Op{Kind: Op_GET, Key: []byte("k")}, &Op{Kind: Op_DELETE, Key: []byte("k")}
	put, all := &Op{Kind: Op_SET, Key: []byte("k")}, &Op{Kind: Op_DELETE_PREFIX}
	for _, c := range []struct {
		name string
		t    Type
		m    proto.Message
		want bool
	}{
		{"put", Type_TYPE_TXN, &Txn{Then: []*Op{put}}, true},
		{"put in a branch", Type_TYPE_TXN, &Txn{Then: []*Op{del}, Else: []*Op{get, put}}, true},
		{"add", Type_TYPE_TXN, &Txn{Then: []*Op{{Kind: Op_ADD}}}, true},
		{"acquire", Type_TYPE_TXN, &Txn{Then: []*Op{{Kind: Op_ACQUIRE}}}, true},
		{"release with a value", Type_TYPE_TXN, &Txn{Then: []*Op{{Kind: Op_RELEASE, HasValue: true}}}, true},
		{"release", Type_TYPE_TXN, &Txn{Then: []*Op{{Kind: Op_RELEASE}}}, false},
		{"deletions", Type_TYPE_TXN, &Txn{Then: []*Op{get, del, all}, Else: []*Op{del}}, false},
		{"a deletion with a message", Type_TYPE_TXN, &Txn{Then: []*Op{del}, Message: "make room"}, false},
		{"nothing", Type_TYPE_TXN, &Txn{}, false},
		{"tick", Type_TYPE_TICK, &Tick{}, false},
		{"a backup begins", Type_TYPE_BACKUP_MARKER, &BackupMarker{}, false},
		{"the history is dropped", Type_TYPE_HISTORY_DROP, &HistoryDrop{}, false},
		{"a member has moved", Type_TYPE_MEMBER_SET, &MemberSet{Id: "n", RaftAddress: "a:1"}, false},
		{"session ends", Type_TYPE_SESSION_DESTROY, &SessionDestroy{Id: "s"}, false},
		{"a lock delay ends", Type_TYPE_LOCK_DELAY_END, &LockDelayEnd{Prefix: true}, false},
		{"session is renewed", Type_TYPE_SESSION_RENEW, &SessionRenew{Id: "s"}, false},
		{"session", Type_TYPE_SESSION_CREATE, &SessionCreate{Id: "s"}, true},
		{"service", Type_TYPE_SERVICE_SET, &record.Service{Name: "s"}, true},
		{"restore", Type_TYPE_RESTORE, &Restore{Step: Restore_CHUNK}, true},
		{"token", Type_TYPE_ACL, &Acl{Step: Acl_CREATE_TOKEN}, true},
		{"login rule", Type_TYPE_ACL, &Acl{Step: Acl_SET_LOGIN_RULE}, true},
		{"login rule's end", Type_TYPE_ACL, &Acl{Step: Acl_DELETE_LOGIN_RULE}, false},
		{"login", Type_TYPE_ACL, &Acl{Step: Acl_LOGIN}, false},
		{"token's end", Type_TYPE_ACL, &Acl{Step: Acl_DELETE_TOKEN}, false},
		{"token's new secret", Type_TYPE_ACL, &Acl{Step: Acl_ROTATE_TOKEN}, false},
		{"restore given up", Type_TYPE_RESTORE, &Restore{Step: Restore_ABORT}, false},
	} {
		b, err := Encode(&Header{IdempotencyKey: "once"}, c.t, c.m)
		if err != nil {
			t.Fatal(err)
		}
		if got := Grows(b); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
	if !Grows(nil) || !Grows([]byte{FormatV1, 255, 0}) {
		t.Error("what cannot be decoded passes for a deletion")
	}
}
