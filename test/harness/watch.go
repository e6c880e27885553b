package harness

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// Event is one event of a watch stream.
type Event struct {
	ID    uint64 // the index of a put or a delete
	Type  string // put, delete or error
	Data  string
	Entry Entry // of a put or a delete
}

// Stream is an open watch.
type Stream struct {
	Header http.Header
	body   io.ReadCloser
	r      *bufio.Reader
	// complete has the events that Next has read, but not returned yet.
	complete []Event
}

// Watch opens a watch; query is the whole query ("prefix=a&from=7"). A response other than 200
// is an *APIError. lastID > 0 is sent as Last-Event-ID.
func (c *Client) Watch(ctx context.Context, query string, lastID uint64) (*Stream, error) {
	var header []string
	if lastID > 0 {
		header = []string{"Last-Event-ID", strconv.FormatUint(lastID, 10)}
	}
	resp, err := c.open(ctx, http.MethodGet, "/watch?"+query, nil, header...)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		b, _ := io.ReadAll(resp.Body)
		return nil, (&Response{"GET", "/watch?" + query, resp.StatusCode, resp.Header, b}).Err()
	}
	if ct := resp.Header.Get("Content-Type"); !strings.HasPrefix(ct, "text/event-stream") {
		resp.Body.Close()
		return nil, fmt.Errorf("watch: content type %q", ct)
	}
	return &Stream{Header: resp.Header, body: resp.Body, r: bufio.NewReader(resp.Body)}, nil
}

// Close ends the watch.
func (s *Stream) Close() { _ = s.body.Close() }

// Discard reads and discards the stream until it ends.
func (s *Stream) Discard() { _, _ = io.Copy(io.Discard, s.body) }

// Next returns the next put, delete or error. It returns all events of an index or none.
func (s *Stream) Next() (Event, error) {
	var pending []Event
	for len(s.complete) == 0 {
		e, err := s.read()
		if err != nil || e.Type == "error" {
			return e, err
		}
		if e.Type == "put" || e.Type == "delete" {
			pending = append(pending, e)
		}
		if e.ID != 0 { // the last event of its index
			for i := range pending {
				pending[i].ID = e.ID
			}
			s.complete = pending
		}
	}
	next := s.complete[0]
	s.complete = s.complete[1:]
	return next, nil
}

// read returns the next event, skipping comments. It drops an event that is truncated by the
// end of the connection, as the standard for event streams requires.
func (s *Stream) read() (Event, error) {
	var e Event
	var data []string
	for {
		line, err := s.r.ReadString('\n')
		if err != nil {
			return Event{}, err
		}
		line = strings.TrimRight(line, "\r\n")
		if line == "" {
			if e.Type == "" && data == nil {
				continue
			}
			return finish(e, data)
		}
		field, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch field {
		case "id":
			e.ID, err = strconv.ParseUint(value, 10, 64)
			if err != nil {
				return e, fmt.Errorf("watch: id %q", value)
			}
		case "event":
			e.Type = value
		case "data":
			data = append(data, value)
		}
	}
}

func finish(e Event, data []string) (Event, error) {
	e.Data = strings.Join(data, "\n")
	if e.Type != "put" && e.Type != "delete" {
		return e, nil
	}
	if err := json.Unmarshal([]byte(e.Data), &e.Entry); err != nil {
		return e, fmt.Errorf("watch: %s event with data %.200q: %w", e.Type, e.Data, err)
	}
	return e, nil
}
