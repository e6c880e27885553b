package peer

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOnlyAMemberOfAnotherClusterIsForeign(t *testing.T) {
	for h, want := range map[hello]bool{
		{kind: KindRaft, clusterID: "other"}:                true,
		{kind: KindRPC, clusterID: "other"}:                 true,
		{kind: KindRPC, clusterID: "own"}:                   false,
		{kind: KindRPC, clusterID: "own" + SkipMark + "7"}:  false,
		{kind: KindRPC, clusterID: ""}:                      false,
		{kind: KindRPC, clusterID: sameNodeQuestion + "id"}: false,
		{kind: KindForming, clusterID: "other"}:             false,
	} {
		assert.Equal(t, want, h.isForeignTo("own"), "%+v", h)
		assert.False(t, h.isForeignTo(""), "a node that joins is called before it has its cluster id")
	}
}
