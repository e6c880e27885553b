package ui

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

// timeLayout is the format of all times in the console. They are in UTC, as in the API.
const timeLayout = wire.ConsoleTimeLayout

func formatTime(t time.Time) string { return t.UTC().Format(timeLayout) }

// ago returns the age of a time by this node's clock.
func ago(t time.Time) string {
	const day = 24 * time.Hour
	switch age := time.Since(t); {
	case t.IsZero():
		return "time unknown"
	case age < -time.Minute:
		return "ahead of this node's clock"
	case age < time.Second:
		return "just now"
	case age < time.Minute:
		return fmt.Sprintf("%d s ago", age/time.Second)
	case age < time.Hour:
		return fmt.Sprintf("%d min ago", age/time.Minute)
	case age < 2*day:
		return fmt.Sprintf("%d h %d min ago", age/time.Hour, age%time.Hour/time.Minute)
	default:
		return fmt.Sprintf("%d days ago", age/day)
	}
}

// selectState sets c.at or c.until from the parameter at. A time is resolved once, so that all
// reads and links of a page refer to the same state.
func (c *call) selectState() error {
	text := strings.TrimSpace(c.get("at"))
	if text == "" || !showsPast(c.HTTP()) {
		return nil
	}
	point, err := wire.ParsePoint(text)
	if err != nil {
		return apierror.BadRequest("“As of” %v", err)
	}
	if !point.IsTime() {
		c.at = point.Index
		return nil
	}
	v, _, err := c.ui.svc.Read(c.Context(), c.Caller(), service.ReadOptions{Stale: c.stale, At: point})
	// The log reaches further back than the history: it has the last write of each key.
	if compacted, ok := errors.AsType[*kv.CompactedError](err); ok && c.HTTP().URL.Path == "/ui/activity" {
		c.afterUntil = max(compacted.Oldest, 1)
		c.until = point.TimeAt(time.Now())
		return nil
	}
	if err != nil {
		return err
	}
	defer v.Close()
	c.Ticket().ReleaseWorker() // the handler may wait for memory
	c.at = v.Index()
	return nil
}

// explainCompacted replaces the error for a state that the history lacks by one that names the
// oldest index that works, with its time. It returns other errors unchanged.
func (c *call) explainCompacted(err error) error {
	compacted, ok := errors.AsType[*kv.CompactedError](err)
	if !ok || compacted.Partial {
		return err
	}
	index := max(compacted.Oldest, 1)
	at := compacted.OldestTime
	if at.IsZero() {
		at = c.ui.svc.KV.TimeOf(index)
	}
	text := fmt.Sprint("this node's history does not go back that far. For this request it begins at index ", index)
	if !at.IsZero() {
		text += fmt.Sprintf(", %s (%s)", formatTime(at), ago(at))
	}
	failure := c.FailureOf(err)
	return api.Fail(failure.Status, failure.Code, text)
}

// presentLink returns the URL of the requested page for the newest state.
func presentLink(r *http.Request) string {
	q := r.URL.Query()
	path := strings.TrimSuffix(pageOf(r), "/change") // the present of a change is Activity
	var kept []any
	for _, name := range [...]string{"key", "prefix", "name", "id", "q", "values"} {
		kept = append(kept, name, q.Get(name))
	}
	return link(path, kept...)
}

// author is the name of the token that made a change, a stated name, or the cluster's cause. It is
// empty if there is none.
type author string

// Cause explains a change that the cluster has made itself; empty for that of a client.
func (a author) Cause() string {
	switch a {
	case kv.AuthorExpiry:
		return "the expiry of a TTL"
	case kv.AuthorCheck:
		return "the failure of a session's check"
	case kv.AuthorRevocation:
		return "the revocation of a session's owner"
	}
	return ""
}

// Expiry reports whether the cluster made the change at the end of a TTL.
func (a author) Expiry() bool { return a == kv.AuthorExpiry }
