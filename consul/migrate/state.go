package migrate

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
)

// stateFormat is the version of the file.
const stateFormat = 2

// ErrState means that the state file of the last pass is unusable. The caller must not replace the
// file.
var ErrState = errors.New("it cannot be used")

// stateHead is the first line of a state file. Each further line is one record of type copied.
type stateHead struct {
	Format int `json:"konsul_import"`
	// Cluster is the id of the cluster that has the keys.
	Cluster string `json:"cluster"`
	// Servers are the ids of the servers of the Consul that the keys are from.
	Servers []string `json:"servers,omitempty"`
	// ACL has the records of the policies and tokens.
	ACL map[string]copiedACL `json:"acl,omitempty"`
	// BeforeKeys is set if every pass so far has failed before it reached the keys.
	BeforeKeys bool `json:"before_keys,omitempty"`
}

// copied is the record of a key, or of an instance of a service. The keys are in order, and the
// instances after them.
type copied struct {
	Key string `json:"k,omitempty"`
	// From and To are its modify index in Consul and in Konsul when it was copied.
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	// Own means that the copy wrote the key, and did not find it with the same value.
	Own bool `json:"own,omitempty"`
	// Instance is set in the record of an instance; all other fields are then zero.
	Instance *copiedInstance `json:"instance,omitempty"`
}

// copiedInstance is an instance of a service on a node of Consul, or the node itself.
type copiedInstance struct {
	Node string
	ID   string
	// Sum is a checksum of the registration.
	Sum uint64
}

// stateReader reads the records of the last pass. The zero value has none.
type stateReader struct {
	in   *decoder
	next *copied // nil = there are no more
	// exists is set if a previous pass has reached the keys.
	exists  bool
	servers []string
	acl     map[string]copiedACL
}

// IsFirstPass reports whether no pass has reached the keys according to a state file.
func IsFirstPass(last io.Reader) bool {
	var head stateHead
	err := newDecoder(last).Decode(&head)
	return errors.Is(err, io.EOF) || head.BeforeKeys
}

func readState(r io.Reader, cluster string) (*stateReader, error) {
	s := &stateReader{acl: map[string]copiedACL{}}
	if r == nil {
		return s, nil
	}
	s.in = newDecoder(bufio.NewReader(r))
	var head stateHead
	switch err := s.in.Decode(&head); {
	case errors.Is(err, io.EOF):
		return s, nil // an empty file
	case err != nil || head.Format == 0:
		return nil, fmt.Errorf("%w: it is not a state file of konsul import; choose a new file name", ErrState)
	case head.Format != stateFormat:
		return nil, fmt.Errorf("%w: it is from another version of this command; "+
			"choose a new file name, which compares all keys again", ErrState)
	case head.Cluster != cluster:
		return nil, fmt.Errorf("%w: it belongs to a copy to another cluster (%s, and this one is %s); "+
			"choose a new file name", ErrState, head.Cluster, cluster)
	}
	s.exists = !head.BeforeKeys
	s.servers = head.Servers
	maps.Copy(s.acl, head.ACL)
	return s, s.advance()
}

func (s *stateReader) advance() error {
	s.next = new(copied)
	err := s.in.Decode(s.next)
	if err == nil {
		return nil
	}
	s.next = nil
	if errors.Is(err, io.EOF) {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrState, err)
}

// take returns the next record if it is that of a key for which before is true.
func (s *stateReader) take(before func(key string) bool) (*copied, error) {
	r := s.next
	if r == nil || r.Instance != nil || !before(r.Key) {
		return nil, nil
	}
	return r, s.advance()
}

// instances returns the records after those of the keys.
func (s *stateReader) instances() (all []copiedInstance, err error) {
	for err == nil && s.next != nil {
		if s.next.Instance != nil {
			all = append(all, *s.next.Instance)
		}
		err = s.advance()
	}
	return all, err
}

// stateWriter writes the records of this pass. Without a writer it does nothing.
type stateWriter struct{ out *json.Encoder }

func writeState(w io.Writer, head stateHead) (*stateWriter, error) {
	if w == nil {
		return &stateWriter{}, nil
	}
	s := &stateWriter{json.NewEncoder(w)}
	head.Format = stateFormat
	return s, s.out.Encode(head)
}

func (s *stateWriter) add(r *copied) error {
	if r == nil || s.out == nil {
		return nil
	}
	return s.out.Encode(r)
}
