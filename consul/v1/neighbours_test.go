package v1_test

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestTheChecksOfOneNodeDoNotBreakAService(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	for _, node := range []string{"bad", "good"} {
		s.Put("/v1/catalog/register", `{"Node":"`+node+`","Address":"10.0.0.1","Service":{"Service":"web"}}`).Want(200)
	}
	for i := range 100 { // 9 MB of JSON
		check := &record.Check{
			Id:     fmt.Sprint(i),
			Kind:   record.Check_PASSIVE,
			Status: record.Status_PASSING,
			Notes:  strings.Repeat("\x01", 15_000),
		}
		l.Apply0(&command.CheckSet{Node: "bad", Check: check}, command.Type_TYPE_CHECK_SET)
	}
	s.Put("/v1/catalog/register",
		`{"Node":"bad","SkipNodeUpdate":true,"Check":{"Name":"last","Status":"critical"}}`).Want(200)

	a := s.Get("/v1/health/service/web").Want(200)
	require.Less(t, len(a.Body), 400_000)
	wantInBody(t, a, `"Node":"good"`)
	wantInBody(t, a, `"CheckID":"konsul:node-check","Name":"A check of the node","Status":"critical"`)
}

func TestOneInstanceDoesNotBreakAFilter(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	tags := strings.Repeat(`"`+strings.Repeat("a", 2000)+`",`, 30)
	s.Put("/v1/agent/service/register", `{"Name":"bad","Tags":[`+tags+`"a"]}`).Want(200)
	s.Put("/v1/agent/service/register", `{"Name":"good","Tags":["host=shop"]}`).Want(200)
	filter := url.QueryEscape(`any ServiceTags as t { t matches "^host=[a-z]{1,63}$" }`)
	require.JSONEq(t, `{"good":["host=shop"]}`, string(s.Get("/v1/catalog/services?filter="+filter).Want(200).Body))
}

func TestTheTagsOfOneServiceAreBounded(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s, l := startConsul(t)
	for i := range registry.MaxListedTags/1000 + 1 {
		in := &record.Service{Name: "bad", Id: fmt.Sprint(i), Tags: []string{"all"}}
		for j := range 1000 {
			in.Tags = append(in.Tags, strconv.Itoa(1000*i+j))
		}
		l.Apply0(in, command.Type_TYPE_SERVICE_SET)
	}
	l.Apply0(&record.Service{Name: "good", Id: "1", Tags: []string{"all"}}, command.Type_TYPE_SERVICE_SET)
	for _, query := range []string{"", "?tag=all"} {
		tags := decode[map[string][]string](t, s, "/v1/catalog/services"+query)
		require.Len(t, tags["bad"], registry.MaxListedTags)
		require.Equal(t, []string{"all"}, tags["good"])
	}
}
