package peer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

// The handshake, once for each connection:
//
//	dialler -> listener
//	+--------+-------------+----------+----------------+------------+-------------+---------+
//	| "KNSL" | version (1) | kind (1) | cluster len (1)| cluster id | node len (1)| node id |
//	+--------+-------------+----------+----------------+------------+-------------+---------+
//	listener -> dialler
//	+--------+-------------+------------+-------------+---------+-------------+------+
//	| "KNSL" | version (1) | status (1) | node len (1)| node id | text len (1)| text |
//	+--------+-------------+------------+-------------+---------+-------------+------+
//
// A listener responds with its own version, so that a dialler of another version can report the
// mismatch.
const (
	magic   = "KNSL"
	version = 3

	// handshakeTimeout bounds the duration of a handshake.
	handshakeTimeout = 5 * time.Second
	maxIDLen         = 255
)

var errVersion = fmt.Errorf("%w: these versions of Konsul cannot share a cluster", ErrHandshake)

// Kind is the purpose of a connection.
type Kind byte

const (
	// KindRaft carries hashicorp/raft's own messages.
	KindRaft Kind = 1
	// KindRPC carries this package's frames.
	KindRPC Kind = 2
	// KindForming carries frames between nodes that may not share a cluster yet, for the methods
	// that are registered with HandleForming. See Listener.kinds.
	KindForming Kind = 3
)

// sameNode is the text with which a listener refuses a dialler with its own id; it is part of
// the protocol.
const sameNode = "the caller has the id of this node"

const (
	statusOK           = 0
	statusWrongCluster = 1
	statusNoCluster    = 2
	statusRefused      = 3
)

// Identity identifies this node. The cluster id may be empty until the node has joined.
type Identity interface {
	NodeID() string
	ClusterID() string
}

// hello is the content of a dialler's handshake.
type hello struct {
	kind      Kind
	clusterID string
	nodeID    string
}

// isForeignTo reports whether the dialler wants to reach a member of another cluster than own.
func (h hello) isForeignTo(own string) bool {
	asMember := (h.kind == KindRaft || h.kind == KindRPC) && !strings.HasPrefix(h.clusterID, sameNodeQuestion)
	return asMember && own != "" && h.clusterID != "" && h.clusterID != own && !sameCluster(own, h.clusterID)
}

// greet runs the dialler's side and returns the listener's node id, which must match certified
// if that is set. The caller has set a deadline, which greet clears.
func greet(conn net.Conn, h hello, certified string) (string, error) {
	msg := append([]byte(magic), version, byte(h.kind))
	msg = appendShort(msg, h.clusterID)
	msg = appendShort(msg, h.nodeID)
	if _, err := conn.Write(msg); err != nil {
		return "", fmt.Errorf("sending handshake: %w", err)
	}
	status, err := readPreamble(conn)
	if err != nil && certified != "" {
		return "", fmt.Errorf("%s may not accept this node's certificate; see its log for the reason: %w",
			certified, err)
	}
	if err != nil {
		return "", err
	}
	nodeID, err := readShort(conn)
	if err != nil {
		return "", err
	}
	if certified != "" && nodeID != certified {
		return "", fmt.Errorf("%w: it claims to be node %q, but its certificate names node %q",
			ErrHandshake, nodeID, certified)
	}
	text, err := readShort(conn)
	if err != nil {
		return "", err
	}
	if err := statusError(status, text); err != nil {
		return "", err
	}
	return nodeID, conn.SetDeadline(time.Time{})
}

// receive reads a dialler's hello and responds to it. A refused connection does not reach users of
// this package. onHello is called with the hello before the response. The dialler's node id must
// match certified if that is set. The caller has set a deadline, which receive clears.
func receive(conn net.Conn, self Identity, certified string, allowed []Kind, onHello func(hello)) (hello, error) {
	kind, err := readPreamble(conn)
	if errors.Is(err, errVersion) {
		_, _ = conn.Write(append([]byte(magic), version, statusRefused)) // err is the cause to report
	}
	if err != nil {
		return hello{}, err
	}
	h := hello{kind: Kind(kind)}
	h.clusterID, err = readShort(conn)
	if err != nil {
		return hello{}, err
	}
	h.nodeID, err = readShort(conn)
	if err != nil {
		return hello{}, err
	}
	var status byte
	var text string
	if certified != "" && h.nodeID != certified {
		status = statusRefused
		text = fmt.Sprintf("the caller claims to be node %q, but its certificate names node %q", h.nodeID, certified)
	} else {
		onHello(h)
		status, text = checkHello(h, self, allowed)
	}
	msg := append([]byte(magic), version, status)
	msg = appendShort(msg, self.NodeID())
	msg = appendShort(msg, text)
	if _, err := conn.Write(msg); err != nil {
		return hello{}, fmt.Errorf("responding to handshake: %w", err)
	}
	if err := statusError(status, text); err != nil {
		return hello{}, fmt.Errorf("refusing node %q: %w", h.nodeID, err)
	}
	return h, conn.SetDeadline(time.Time{})
}

// checkHello decides whether to accept a dialler: both nodes must belong to the same cluster and
// have different ids. So a foreign node cannot disturb elections. Nodes that form a cluster have no
// cluster id yet and are authenticated by their certificates.
func checkHello(h hello, self Identity, allowed []Kind) (status byte, text string) {
	switch own := self.ClusterID(); {
	case !slices.Contains(allowed, h.kind):
		return statusRefused, fmt.Sprintf("connections of kind %d are not allowed here", h.kind)
	case h.nodeID == "":
		return statusRefused, "node id is empty"
	case h.nodeID == self.NodeID():
		// Either this node itself, at an address that another member had, or another process
		// with its id. A candidate must not get its own vote twice.
		return statusRefused, sameNode
	case h.kind == KindForming:
		return statusOK, ""
	case own == "" || h.clusterID == "":
		return statusNoCluster, ""
	case sameCluster(own, h.clusterID):
		return statusWrongCluster, skipText(own, h.clusterID)
	case own != h.clusterID:
		return statusWrongCluster, fmt.Sprintf("this node is in cluster %s, the caller in %s", own, h.clusterID)
	}
	return statusOK, ""
}

// SkipMark precedes, in a cluster id, the log entries that a node skips (raftstore).
const SkipMark = "?skip="

// sameCluster reports whether two cluster ids differ only in the skipped entries.
func sameCluster(a, b string) bool {
	one, _, _ := strings.Cut(a, SkipMark)
	other, _, _ := strings.Cut(b, SkipMark)
	return a != b && one == other
}

func skipText(own, its string) string {
	_, ours, _ := strings.Cut(own, SkipMark)
	_, theirs, _ := strings.Cut(its, SkipMark)
	return fmt.Sprintf("this node skips the log entries [%s], the caller [%s]: "+
		"stop the node where one is missing and run "+
		"`konsul cluster recover --skip INDEX --data-dir DIR` there", ours, theirs)
}

func statusError(status byte, text string) error {
	var err error
	switch status {
	case statusOK:
		return nil
	case statusWrongCluster:
		err = ErrWrongCluster
	case statusNoCluster:
		err = ErrNoCluster
	default:
		err = ErrHandshake
		if text == sameNode {
			return ErrSameNode
		}
	}
	if text == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, text)
}

// readPreamble reads the magic bytes and the version, and returns the byte after them.
func readPreamble(r io.Reader) (byte, error) {
	var b [len(magic) + 2]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, fmt.Errorf("reading handshake: %w", noEOF(err))
	}
	if !bytes.Equal(b[:len(magic)], []byte(magic)) {
		return 0, fmt.Errorf("%w: not a Konsul node", ErrHandshake)
	}
	if v := b[len(magic)]; v != version {
		return 0, fmt.Errorf("%w: the other node uses protocol version %d, and this node uses %d",
			errVersion, v, version)
	}
	return b[len(magic)+1], nil
}

func readShort(r io.Reader) (string, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return "", fmt.Errorf("reading handshake: %w", noEOF(err))
	}
	b := make([]byte, n[0])
	if _, err := io.ReadFull(r, b); err != nil {
		return "", fmt.Errorf("reading handshake: %w", noEOF(err))
	}
	return string(b), nil
}

// appendShort appends the length of s in one byte and s, truncated to 255 bytes.
func appendShort(b []byte, s string) []byte {
	if len(s) > maxIDLen {
		s = s[:maxIDLen]
	}
	return append(append(b, byte(len(s))), s...)
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
