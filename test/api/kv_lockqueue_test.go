package api_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry"
)

// contend starts an acquisition of the key job that waits, and returns when it blocks.
func contend(s *apitest.Server, query string, header ...string) <-chan *apitest.Response {
	done := make(chan *apitest.Response, 1)
	go func() { done <- s.Put("/kv/job?wait=1m&acquire="+query, "", header...) }()
	synctest.Wait()
	return done
}

func TestLockQueue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := apitest.StartLocal(t)
		ids := make([]string, 5)
		for i := range ids {
			ids[i] = session(t, s, "")
		}
		gone, ended := ids[1], ids[2]
		s.Put("/kv/job?wait=0s&flags=7&acquire="+ids[0], "kept").Want(200)
		before := l.DB.Published()
		last, next := contend(s, ids[4]+"&keep_value"), contend(s, ids[3]+"&keep_value") // the sessions give the order
		refused := contend(s, ended)
		ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
		defer hangUp()
		acquire := s.Request(http.MethodPut, "/kv/job?wait=1m&acquire="+gone, nil)
		resp, err := s.HTTP.Client().Do(acquire.WithContext(ctx))
		if err == nil {
			resp.Body.Close()
			t.Fatal("the request did not wait")
		}
		begin := time.Now()
		a := s.Put("/kv/job?wait=2s&acquire="+gone, "").Want(409, "lock_held")
		if a.String("session") != ids[0] || time.Since(begin) != 2*time.Second {
			t.Errorf("after %v: %s", time.Since(begin), a.Body)
		}
		if l.DB.Published() != before {
			t.Error("waiting wrote to the log")
		}
		s.Delete("/sessions/" + ended).Want(200)

		begin = time.Now()
		s.Put("/kv/job?release="+ids[0], "").Want(200)
		(<-refused).Want(404, "session_not_found")
		(<-next).Want(200)
		again := contend(s, ids[0]+"&keep_value") // the oldest session, but it has had its turn
		released := s.Put("/kv/job?release="+ids[3], "").Want(200).Index()
		if token := (<-last).Want(200).Uint("lock_index"); token != released+1 || time.Since(begin) != 0 {
			t.Errorf("released at %d, acquired at %d after %v", released, token, time.Since(begin))
		}

		lost := s.Delete("/sessions/" + ids[4]).Want(200).Index()
		s.Put("/kv/job?wait=1s&acquire="+gone, "").Want(409, "lock_delay")
		l.Sleep(registry.DefaultLockDelay)
		if token := (<-again).Want(200).Uint("lock_index"); token != lost+1 {
			t.Errorf("lost at %d, acquired at %d", lost, token)
		}
		if a := s.Get("/kv/job").Want(200); a.String("value") != "kept" || a.Uint("flags") != 7 {
			t.Errorf("%s", a.Body)
		}
		s.Put("/kv/job?wait=1m&acquire="+ids[0], "the holder does not wait").Want(200)
		synctest.Wait()
		if l.Queue.Waiting([]byte("job")) != 0 {
			t.Error("the queue is not empty")
		}
	})
}

// A contender that does not use its turn delays the next one by a second.
func TestUnusedTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := apitest.StartLocal(t)
		if err := l.Queue.Await(t.Context(), []byte("job"), session(t, s, "")); err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		(<-contend(s, session(t, s, ""))).Want(200)
		if took := time.Since(begin); took != time.Second {
			t.Errorf("acquired after %v", took)
		}
	})
}

func TestLosersWriteNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		slow := &apitest.Node{Node: l}
		s := apitest.Start(t, apitest.Config{}, slow, nil)
		ids := make([]string, 10)
		for i := range ids {
			ids[i] = session(t, s, "")
		}
		slow.ApplyFunc = func(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
			time.Sleep(time.Second) // so all requests find the key free
			return l.Apply(ctx, p)
		}
		before := l.DB.Published()
		var wg sync.WaitGroup
		for _, id := range ids {
			wg.Go(func() { s.Put("/kv/job?acquire="+id, "") })
		}
		wg.Wait()
		holder := s.Get("/kv/job").Want(200).String("session")
		for _, id := range ids {
			if id != holder {
				s.Put("/kv/job?acquire="+id, "").Want(409, "lock_held")
			}
		}
		if n := l.DB.Published() - before; n != 1 {
			t.Errorf("%d log entries", n)
		}
	})
}

func TestWaitingForALockIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := apitest.NewLocal(t)
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
		secret, token := l.Token(t, `{"keys":{"job":"write"},"sessions":"write"}`, 0)
		auth := []string{"Authorization", "Bearer " + secret}
		one := s.Post("/sessions", "", auth...).Want(201).String("id")
		two := s.Post("/sessions", "", auth...).Want(201).String("id")
		for _, query := range []string{
			"wait=1s", "wait=1s&release=" + one, "keep_value&acquire=" + one, "wait=1s&cas=0&acquire=" + one,
			"wait=1s&keep_value&flags=1&acquire=" + one,
		} {
			s.Put("/kv/job?"+query, "", auth...).Want(400, "bad_request")
		}
		s.Put("/kv/job?wait=1s&acquire="+one, "", "Idempotency-Key", "k", auth[0], auth[1]).Want(400, "bad_request")
		s.Put("/kv/job?wait=1s&acquire="+one, strings.Repeat("x", 4097), auth...).Want(413, "too_large")
		s.Put("/kv/job?acquire="+one, "", auth...).Want(200)
		waiting := contend(s, two, auth...)
		l.ChangeACL(t, &command.Acl{Step: command.Acl_DELETE_TOKEN, Id: token})
		(<-waiting).Want(401, "unauthenticated")
	})
}
