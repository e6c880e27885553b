package kvdir

import (
	"encoding/binary"
	"errors"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// wireEvents are the changes of a directory. Each change by a commit causes exactly one.
	wireEvents = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_MODIFY | unix.IN_ATTRIB
	// drainEvery is far below the 16,384 events that the kernel queues by default.
	drainEvery = 1024
	// watchShare leaves three quarters of the user's inotify watches to other programs.
	watchShare = 4
)

// tripwire tells whether another program has changed the directories that it covers. It counts the
// events of inotify, and subtracts the expected ones. In any doubt it disarms itself.
type tripwire struct {
	armed    bool
	fd       int
	watches  int // that it may still add
	expected int // events that it has not read yet
}

// arm starts a disarmed tripwire, without any directory.
func (t *tripwire) arm() {
	text, _ := os.ReadFile("/proc/sys/fs/inotify/max_user_watches")
	limit, _ := strconv.Atoi(strings.TrimSpace(string(text))) // with 0, cover disarms
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	*t = tripwire{armed: err == nil, fd: fd, watches: limit / watchShare}
}

func (t *tripwire) disarm() {
	if t.armed {
		_ = unix.Close(t.fd)
	}
	t.armed = false
}

// cover adds a directory, without those below it.
func (t *tripwire) cover(dir *folder) {
	if !t.armed {
		return
	}
	t.watches--
	_, err := unix.InotifyAddWatch(t.fd, "/proc/self/fd/"+strconv.Itoa(dir.fd), wireEvents)
	if err != nil || t.watches < 0 || !dir.isLocal() || dir.foldsCase() {
		t.disarm()
	}
}

// expect records that this process has added, replaced or removed an entry.
func (t *tripwire) expect() {
	t.expected++
	if t.expected == drainEvery {
		t.intact()
	}
}

// intact reports whether the tripwire is armed, and there were only the expected changes since.
func (t *tripwire) intact() bool {
	var buffer [16 << 10]byte
	for t.armed {
		n, err := unix.Read(t.fd, buffer[:])
		if errors.Is(err, unix.EAGAIN) && t.expected == 0 {
			return true
		}
		if err == nil {
			t.count(buffer[:n])
		}
		if err != nil || t.expected < 0 {
			t.disarm()
		}
	}
	return false
}

// count reads whole events. Each has four numbers (watch, mask, cookie and length), and a name.
func (t *tripwire) count(events []byte) {
	for len(events) > 0 {
		mask, length := binary.NativeEndian.Uint32(events[4:]), binary.NativeEndian.Uint32(events[12:])
		name := events[unix.SizeofInotifyEvent:][:length]
		events = events[unix.SizeofInotifyEvent+length:]
		switch {
		case mask&unix.IN_IGNORED != 0: // a directory is gone, which its parent reports
			t.watches++
		case length == 0: // the queue has overflowed, or a directory has another mode
			t.disarm()
		case name[0] != '.':
			t.expected--
		}
	}
}
