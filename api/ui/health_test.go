package ui

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
)

const passing, warning, critical = record.Status_PASSING, record.Status_WARNING, record.Status_CRITICAL

var tag = regexp.MustCompile(`<[^>]*>`)

// rows returns the text of each row in the tables of a page, without the headings.
func rows(page string) (all []string) {
	for _, row := range strings.Split(page, "<tr><td>")[1:] {
		row, _, _ = strings.Cut(row, "</table>")
		all = append(all, strings.Join(strings.Fields(html.UnescapeString(tag.ReplaceAllString(row, " "))), " "))
	}
	return all
}

// register registers an instance, and reports the outputs of its checks.
func register(t *testing.T, l *apitest.Local, in *record.Service) {
	t.Helper()
	require.Zero(t, l.Apply0(in, command.Type_TYPE_SERVICE_SET).Code)
	for _, c := range in.Checks {
		report := &command.CheckUpdate{Service: in.Name, Instance: in.Id, Id: c.Id, Status: c.Status, Output: c.Output}
		require.Zero(t, l.Apply0(report, command.Type_TYPE_CHECK_UPDATE).Code)
	}
}

// registerFailures registers an instance of web for each reason, and one of db.
func registerFailures(t *testing.T, l *apitest.Local) {
	t.Helper()
	apply := func(m proto.Message, kind command.Type) { require.Zero(t, l.Apply0(m, kind).Code, m) }
	check := func(id string, status record.Status, output string) *record.Check {
		return &record.Check{Id: id, Kind: record.Check_PASSIVE, Status: status, Output: output}
	}
	for _, id := range []string{"fine", "full", "slow", "repair"} {
		apply(&record.Node{Id: id, Name: id, Address: "h", Meta: []*record.Pair{{Key: "rack", Value: id}}},
			command.Type_TYPE_NODE_SET)
	}
	apply(&record.Node{Id: "m1", Name: "gone", Address: "h", Member: true, Lost: true}, command.Type_TYPE_NODE_SET)
	for node, c := range map[string]*record.Check{
		"full":            check("disk", critical, "99%"),
		"slow":            check("load", warning, "12"),
		record.SharedNode: check("cron", warning, "late"),
		"repair": {
			Id:     registry.NodeMaintenance,
			Kind:   record.Check_PASSIVE,
			Status: critical,
			Notes:  "new disk",
		},
	} {
		apply(&command.CheckSet{Node: node, Check: c}, command.Type_TYPE_CHECK_SET)
		apply(&command.CheckUpdate{Node: node, Id: c.Id, Status: c.Status, Output: c.Output},
			command.Type_TYPE_CHECK_UPDATE)
	}
	add := func(name, id, node string, checks ...*record.Check) {
		register(t, l, &record.Service{
			Name:          name,
			Id:            id,
			Node:          node,
			Address:       "h",
			Port:          1,
			DependsOnNode: true,
			Checks:        checks,
		})
	}
	add("web", "a", "fine", check("ok", passing, ""))
	add("web", "b", "fine", check("ok", passing, ""), check("queue", warning, "long"))
	add("web", "c", "slow")
	add("web", "d", "fine", &record.Check{
		Id:       "get",
		Kind:     record.Check_TCP,
		Target:   "h:1",
		Interval: int64(time.Hour),
		Timeout:  int64(time.Second),
		Status:   critical,
		Output:   "refused",
	})
	add("web", "e", "fine", &record.Check{
		Id:     registry.ServiceMaintenance + "e",
		Kind:   record.Check_PASSIVE,
		Status: critical,
		Notes:  "deploy",
	})
	add("web", "f", "full", check("queue", warning, "long"))
	add("web", "g", "m1")
	add("web", "h", "repair")
	add("web", "i", record.SharedNode)
	add("db", "x", "slow")
	add("api", "y", "fine")
}

func TestPagesExplainHealth(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	registerFailures(t, l)
	as := func(rules string) func(string) string {
		secret, _ := l.Token(t, rules, 0)
		cookie := cookieFor(t, s, secret)
		return func(target string) string { return string(s.Get("/ui/"+target, "Cookie", cookie).Want(200).Body) }
	}
	owner := as(`{"services":{"":"write"},"checks":"write"}`)
	require.Equal(t, []string{
		"d critical h:1 fine Check get is critical. refused",
		"e out of rotation h:1 fine Maintenance: deploy",
		"f critical h:1 full Check queue has a warning. long Node check disk is critical. 99%",
		"g critical h:1 gone The node is a lost member: the leader does not reach it.",
		"h critical h:1 repair The node is in maintenance: new disk",
		"b warning h:1 fine Check queue has a warning. long",
		"c warning h:1 slow Node check load has a warning. 12",
		"a passing h:1 fine",
		"i passing h:1 konsul-cluster",
	}, rows(owner("services/service?name=WEB")))
	require.Len(t, rows(owner("services/service?name=web&q=FINE")), 4)
	require.Equal(t, []string{
		"web degraded 5 critical, 2 warning, 2 passing", "db degraded 1 warning", "api passing 1 passing",
	}, rows(owner("services")))
	require.Equal(t, []string{
		"full critical h 1 Node check disk is critical. 99%",
		"gone member critical h 1 The node is a lost member: the leader does not reach it.",
		"repair critical h 1 The node is in maintenance: new disk",
		"konsul-cluster shared node warning 1 Node check cron has a warning. late",
		"slow warning h 2 Node check load has a warning. 12",
		"fine passing h 5",
	}, rows(owner("nodes")))
	require.Equal(t, []string{"fine passing h 5"}, rows(owner("nodes?q=rack%3Dfine")))
	var ids string
	for _, row := range rows(owner("nodes/node?name=fine")) {
		ids += row[:1]
	}
	require.Equal(t, "debya", ids)
	require.Contains(t, owner("services/instance?name=web&id=g"), `href="nodes/node?name=m1"`)
	require.Contains(t, rows(owner("nodes/node?name=m1"))[0], "Agent not live")
	require.Contains(t, owner("nodes/node?name=konsul-cluster"), "is not a machine")

	reader := as(`{"services":{"web":"read"}}`)
	require.Subset(t, rows(reader("services/service?name=web")), []string{
		"d critical h:1 fine Check get is critical. The token may not read the output.",
		"g critical h:1 m1 The node is critical. The token needs checks: read to see why.",
		"c warning h:1 slow The node has a warning. The token needs checks: read to see why.",
	})
	require.Empty(t, rows(reader("services/service?name=web&q=gone")))
	for _, id := range []string{"d", "f", "g", "h"} {
		require.NotRegexp(t, "refused|disk|gone|/ui/nodes/node", reader("services/instance?name=web&id="+id))
	}

	operator := as(`{"services":{"web":"read"},"checks":"read"}`)
	require.Equal(t, []string{"slow warning h 1 Node check load has a warning. 12"}, rows(operator("nodes?q=slow")))
	require.Equal(t, []string{"c warning h:1 web Node check load has a warning. 12"},
		rows(operator("nodes/node?name=slow"))[1:])

	past := fmt.Sprint("at=", l.Published())
	l.Apply0(&command.CheckDelete{Node: "full", Id: "disk"}, command.Type_TYPE_CHECK_DELETE)
	for _, target := range []string{
		"services/service?name=web&", "services/instance?name=web&id=f&", "nodes?", "nodes/node?name=full&",
	} {
		require.NotContains(t, owner(target), "99%", target)
		require.Contains(t, owner(target+past), "99%", target)
	}
}

func TestPagesOfTheRegistryLeaveNothingOut(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	for i := range pageSize + 1 {
		id, status := fmt.Sprintf("n%03d", i), passing
		if i == pageSize {
			status = critical
		}
		check := &record.Check{Id: id, Kind: record.Check_PASSIVE, Status: status}
		l.Apply0(&record.Node{Id: id, Name: id, Address: "h"}, command.Type_TYPE_NODE_SET)
		l.Apply0(&record.Service{Name: "web", Id: id, Node: "n000", Address: "h", Checks: []*record.Check{check}},
			command.Type_TYPE_SERVICE_SET)
		l.Apply0(&command.CheckSet{Node: "n100", Check: check}, command.Type_TYPE_CHECK_SET)
	}
	for _, target := range []string{
		"/ui/services/service?name=web", "/ui/nodes", "/ui/nodes/node?name=n000", "/ui/nodes/node?name=n100",
	} {
		first := string(s.Get(target).Want(200).Body)
		next := regexp.MustCompile(`href="([^"]+)">Next page`).FindStringSubmatch(first)
		all := slices.Concat(rows(first), rows(string(s.Get(follow(html.UnescapeString(next[1]))).Want(200).Body)))
		require.Len(t, all, pageSize+1, target)
		for i, row := range all {
			require.Equal(t, fmt.Sprintf("n%03d", (i+pageSize)%(pageSize+1)), row[:4], target)
		}
	}
	require.Equal(t, 404, s.Get("/ui/nodes/node?name=other").Status)
	require.Equal(t, 404, s.Get("/ui/services/instance?name=web&id=other").Status)
}

func TestAPageReadsAListOnlyToItsOwnEnd(t *testing.T) {
	read := 0
	all := func(yield func(record.Status) bool) {
		for read < 100_000 && yield(passing) {
			read++
		}
	}
	same := func(s record.Status) record.Status { return s }
	sorted := failingFirst(slices.Values([]record.Status{warning, critical}), all,
		tally{Total: 100_000, Warning: 1, Critical: 1}, same)
	page := (&call{params: url.Values{}}).paginate("skip", sorted, same)
	require.Equal(t, []record.Status{critical, warning, passing}, page.Rows[:3])
	require.Less(t, read, pageSize)
}

func TestARowHasABoundedReason(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	in := &record.Service{Name: "web", Id: "a", Node: "n", Address: "h"}
	for i := range maxReasons + 2 {
		in.Checks = append(in.Checks, &record.Check{
			Id:     fmt.Sprint(i),
			Kind:   record.Check_PASSIVE,
			Status: warning,
			Output: strings.Repeat("é", 1000),
		})
	}
	in.Checks[maxReasons].Status = critical
	register(t, l, in)
	row := rows(string(s.Get("/ui/services/service?name=web").Want(200).Body))[0]
	require.Equal(t, maxReasons*maxExcerpt, strings.Count(row, "é"))
	require.Regexp(t, "^a critical h n Check 3 is critical.* do not pass: 2$", row)
	require.Contains(t, string(s.Get("/ui/services/instance?name=web&id=a").Body), in.Checks[0].Output)
}

func TestTheNodesPageExplainsTheLeaseOfAHost(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	l.Apply0(&record.Node{Id: "app1", Name: "app1", Address: "10.0.0.1"}, command.Type_TYPE_NODE_SET)
	lease := &record.Check{
		Id:         registry.SerfHealth,
		Kind:       record.Check_TTL,
		Ttl:        int64(time.Hour),
		NodeScoped: true,
		Status:     critical,
	}
	require.Zero(t, l.Apply0(&command.CheckSet{Node: "app1", Check: lease}, command.Type_TYPE_CHECK_SET).Code)
	require.Contains(t, rows(string(s.Get("/ui/nodes").Want(200).Body))[0],
		"app1 host agent critical 10.0.0.1 0 The host agent is down")
}
