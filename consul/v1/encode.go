package v1

import (
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The functions here append the parts of Consul's JSON. before is the text before the value, for
// example `,"Name":`.
//
// The records of the registry are encoded by hand. With the JSON library, health/service takes 1.44
// times the CPU time, in a run in which the native query takes 1.17 times:
//
//	make bench ARGS='registry -sizes 1000 -queries 200'

func appendStrings(dst []byte, before string, all []string) []byte {
	dst = append(append(dst, before...), '[')
	for i, s := range all {
		dst = jsonwire.AppendStringField(dst, jsonwire.Comma(i), s)
	}
	return append(dst, ']')
}

func appendPairs(dst []byte, before string, all []*record.Pair) []byte {
	dst = append(append(dst, before...), '{')
	for i, p := range all {
		dst = jsonwire.AppendStringField(dst, jsonwire.Comma(i), p.Key)
		dst = jsonwire.AppendStringField(dst, ":", p.Value)
	}
	return append(dst, '}')
}

// appendIndexes appends the end of an object: when its record was created and modified.
func appendIndexes(dst []byte, created, modified uint64) []byte {
	dst = jsonwire.AppendUintField(dst, `,"CreateIndex":`, created)
	return append(jsonwire.AppendUintField(dst, `,"ModifyIndex":`, modified), '}')
}

// appendNode appends a node.
func (f *frontend) appendNode(dst []byte, n *record.Node) []byte {
	dst = jsonwire.AppendStringField(dst, `{"ID":`, n.Uuid)
	dst = jsonwire.AppendStringField(dst, `,"Node":`, n.Name)
	dst = jsonwire.AppendStringField(dst, `,"Address":`, n.Address)
	dst = jsonwire.AppendStringField(dst, `,"Datacenter":`, f.datacenter())
	dst = appendPairs(dst, `,"TaggedAddresses":`, n.Addresses)
	dst = appendPairs(dst, `,"Meta":`, n.Meta)
	return appendIndexes(dst, n.CreateIndex, n.ModifyIndex)
}
