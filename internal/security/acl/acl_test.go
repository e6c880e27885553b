package acl

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// model decides with a list of rules and nothing else: it goes through all of them for every name.
type model []struct {
	pattern string
	level   Level
}

func (m model) level(name string) Level {
	best, found := -1, Deny // how specific the rule is that decides
	for _, rule := range m {
		about, exact := strings.CutPrefix(rule.pattern, "key:")
		about, prefix := strings.CutPrefix(about, "prefix:")
		exact = exact || (!prefix && about != "" && !strings.HasSuffix(about, "/"))
		specific := len(about)
		switch {
		case exact && about == name:
			specific = 1 << 20
		case exact || !strings.HasPrefix(name, about):
			continue
		}
		switch {
		case specific > best:
			best, found = specific, rule.level
		case specific == best && (rule.level == Deny || (found != Deny && rule.level > found)):
			found = rule.level
		}
	}
	return found
}

func unmarked(pattern string) string { return pattern[strings.IndexByte(pattern, ':')+1:] }

// word makes short names of few letters, so that rules and names often meet.
func word(r *rand.Rand, letters string) string {
	b := make([]byte, r.IntN(6))
	for i := range b {
		b[i] = letters[r.IntN(len(letters))]
	}
	return string(b)
}

func TestDecisionsAreThoseOfTheModel(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	r := rand.New(rand.NewPCG(seed, 1))
	const letters = "a/0\x00\xff."
	denied := 0
	for range 2000 {
		var m model
		var policies []Rules
		for range r.IntN(4) {
			rules := map[string]Level{}
			for range r.IntN(5) {
				name := []string{"", "", "key:", "prefix:"}[r.IntN(4)] + word(r, letters)
				rules[name] = Level(r.IntN(4))
			}
			for name, level := range rules {
				m = append(m, struct {
					pattern string
					level   Level
				}{name, level})
			}
			policies = append(policies, Rules{Keys: rules})
		}
		p := Combine(policies...)
		names := make([]string, 50)
		for i := range names {
			names[i] = word(r, letters)
			if len(m) > 0 && i%2 == 0 { // a name of a rule, or one beside it
				names[i] = unmarked(m[r.IntN(len(m))].pattern) + strings.Repeat("a", i%4/2)
			}
			want := m.level(names[i])
			for level := Deny; level <= Write; level++ {
				if p.AllowsName(Keys, []byte(names[i]), level) != (want >= level) {
					t.Fatalf("seed %d: %q has %v, want %v; rules %v", seed, names[i], want < level, want, m)
				}
			}
			if want == Deny {
				denied++
			}
		}
		checkBelow(t, p, m, names, fmt.Sprintf("seed %d: rules %v", seed, m))
	}
	if denied < 10_000 || denied > 90_000 {
		t.Errorf("%d of 100,000 names are denied: the rules decide too little", denied)
	}
}

// checkBelow compares what is said about all names with a prefix with what the names have. A level
// may only change at a name of a rule or right after what the rule is about, so these names are
// enough.
func checkBelow(t *testing.T, p *Permissions, m model, names []string, what string) {
	t.Helper()
	for _, rule := range m {
		about := unmarked(rule.pattern)
		names = append(names, about, about+"\x00", about+"z")
	}
	for _, prefix := range names[:5] {
		lowest, highest := m.level(prefix), m.level(prefix)
		for _, name := range append(names, prefix+"z", prefix+"\xff\xff\xff") {
			if l := m.level(name); strings.HasPrefix(name, prefix) {
				lowest, highest = min(lowest, l), max(highest, l)
			}
		}
		low, high := p.Below(Keys, []byte(prefix))
		if low != lowest || high != highest {
			t.Fatalf("%s: below %q: %v to %v, want %v to %v", what, prefix, low, high, lowest, highest)
		}
		if p.AllowsName(Keys, []byte(prefix), Read) {
			continue
		}
		next, ok := p.NextAllowed(Keys, []byte(prefix), Read)
		if ok && (next <= prefix || m.level(next) < Read) {
			t.Fatalf("%s: after %q: %q, which has %v", what, prefix, next, m.level(next))
		}
		for _, name := range names {
			if name > prefix && m.level(name) >= Read && (!ok || name < next) {
				t.Fatalf("%s: after %q: %q %v, but %q is allowed", what, prefix, next, ok, name)
			}
		}
	}
}

func TestConflictsBetweenPolicies(t *testing.T) {
	all := func(name string, l Level) Rules { return Rules{Keys: map[string]Level{name: l}} }
	deny, read, write := Deny, Read, Write
	for _, c := range []struct {
		policies []Rules
		name     string
		want     Level
	}{
		{nil, "a", Deny},
		{[]Rules{all("", Write), all("app/", Deny)}, "app/x", Deny},
		{[]Rules{all("app/", Deny), all("", Write)}, "app/x", Deny},
		{[]Rules{all("app/", Deny), all("app/x", Read)}, "app/x", Read},
		{[]Rules{all("app/", Read), all("app/", Write)}, "app/x", Write},
		{[]Rules{all("app/", Write), all("app/", Deny), all("app/", Read)}, "app/x", Deny},
		{[]Rules{all("key:app/", Write)}, "app/", Write},
		{[]Rules{all("key:app/", Write)}, "app/x", Deny},
		{[]Rules{all("key:a", Deny), all("a", Write)}, "a", Deny}, // the same name in two ways
		{[]Rules{all("key:key:a", Write)}, "key:a", Write},
		{[]Rules{all("app", Write)}, "app/x", Deny},
		{[]Rules{all("", Read)}, "\xff\xff\x00", Read},
		{[]Rules{all("a/", Read)}, "a0", Deny},
	} {
		p := Combine(c.policies...)
		if !p.AllowsName(Keys, []byte(c.name), c.want) ||
			(c.want < Write && p.AllowsName(Keys, []byte(c.name), c.want+1)) {
			t.Errorf("%v: %q must have %v", c.policies, c.name, c.want)
		}
		if p.AllowsName(Services, []byte(c.name), List) {
			t.Errorf("%v: a rule for keys is none for services", c.policies)
		}
	}
	for _, c := range []struct {
		policies []Rules
		want     Level
	}{
		{[]Rules{{}, {}}, Deny}, {[]Rules{{Data: &read}, {Data: &write}, {}}, Write},
		{[]Rules{{Data: &write}, {Data: &deny}}, Deny},
	} {
		if p := Combine(c.policies...); !p.Allows(Data, c.want) || p.Allows(Data, c.want+1) || p.Allows(Cluster, List) {
			t.Errorf("%v: data must have %v", c.policies, c.want)
		}
	}
	a, b := Combine(all("a/", Read), all("b", Deny)), Combine(all("a/", Read))
	if !a.Equal(b) || a.Equal(Combine(all("a/", List))) || a.Equal(Combine(all("a/", Read), Rules{Data: &read})) {
		t.Error("permissions are compared by what they allow")
	}
	if new(Permissions).AllowsName(Keys, []byte("a"), List) || new(Permissions).AllowsAny(Keys, nil, List) {
		t.Error("no permissions allow something")
	}
}

func TestTokens(t *testing.T) {
	secret, hash := NewSecret()
	other, otherHash := NewSecret()
	app := &Policy{Name: "app", Rules: Rules{Keys: map[string]Level{"app/": Write}}}
	short := &Token{ID: "short", Hash: hash, Policies: []string{"app", "not there"}, Expires: 100}
	s := stateOf([]*Policy{app}, []*Token{short, {ID: "admin", Hash: otherHash, Policies: []string{Management}}})
	id, err := s.Authenticate(secret, 99)
	if err != nil || id.Token != short || !id.AllowsName(Keys, []byte("app/x"), Write) ||
		id.AllowsName(Keys, []byte("x"), List) {
		t.Fatalf("%+v %v", id, err)
	}
	for _, c := range []struct {
		secret string
		now    int64
	}{{secret, 100}, {secret[1:], 0}, {"admin", 0}, {string(hash[:]), 0}} {
		if id, err := s.Authenticate(c.secret, c.now); !errors.Is(err, ErrUnknown) {
			t.Errorf("%q at %d: %+v %v", c.secret, c.now, id, err)
		}
	}
	if id, err := s.Authenticate("", 0); err != nil || id.Token != nil || id.AllowsAny(Keys, nil, List) {
		t.Errorf("without a token: %+v %v", id, err)
	}
	admin, _ := s.Authenticate(other, 1<<62)
	for r := range resources {
		if (r.Named() && !admin.AllowsBelow(r, nil, Write)) || (!r.Named() && !admin.Allows(r, Write)) {
			t.Errorf("management may not write %v", r)
		}
	}
	// After a rotation the old secret is worth nothing, also for a request that began with it.
	rotated := *short
	_, rotated.Hash = NewSecret()
	after := stateOf(nil, []*Token{&rotated})
	if id, err := after.Renew(id, 0); !errors.Is(err, ErrUnknown) {
		t.Errorf("%+v %v", id, err)
	}
	reader := &Policy{Name: Anonymous, Rules: Rules{Keys: map[string]Level{"": Read}}}
	anonymous, _ := s.Authenticate("", 0)
	if id, err := stateOf([]*Policy{reader}, nil).Renew(anonymous, 0); err != nil || !id.AllowsName(Keys, nil, Read) {
		t.Errorf("%+v %v", id, err)
	}
}

func TestExplainAlwaysNamesTheSameRule(t *testing.T) {
	rules := Rules{Nodes: map[string]Level{"": Read, "a": Deny, "b": Deny, "c": Deny}}
	s := stateOf([]*Policy{{Name: "p", Rules: rules}}, nil)
	for range 20 {
		if got := s.Explain([]string{"p"}, Checks, ""); got != `policy "p" has nodes "a": deny` {
			t.Fatal(got)
		}
	}
}

func TestExplain(t *testing.T) {
	write := Write
	s := stateOf([]*Policy{
		{Name: "app", Rules: Rules{Keys: map[string]Level{"app/": Write, "app/x": Read}, Data: &write, Checks: &write}},
		{
			Name:  "no",
			Rules: Rules{Nodes: map[string]Level{"prefix:db": Read}, Keys: map[string]Level{"key:app/x": Deny}},
		},
	}, nil)
	for _, c := range []struct {
		r          Resource
		name, want string
	}{
		{Keys, "app/x", `policy "no" has keys "key:app/x": deny`},
		{Keys, "app/y", `policy "app" has keys "app/": write`},
		{Keys, "b", "no rule matches it, and the default is deny"}, {Data, "", `policy "app" has data: write`},
		{Nodes, "web1", `policy "app" has checks: write`}, {Hosts, "DB1", `policy "no" has nodes "prefix:db": read`},
		{Checks, "", `policy "no" has nodes "prefix:db": read`},
	} {
		if got := s.Explain([]string{"app", "no", "gone"}, c.r, c.name); got != c.want {
			t.Errorf("%v %q: %s, want %s", c.r, c.name, got, c.want)
		}
	}
}

func TestParseRefusesMistakes(t *testing.T) {
	for _, text := range []string{
		`{"key":{}}`, `{"keys":{"a":"reed"}}`, `{"sessions":"all"}`, `{"keys":"read"}`, `{} {}`, ``, `[]`,
		`{"keys":{"a":1}}`,
	} {
		if r, err := Parse([]byte(text)); err == nil {
			t.Errorf("%s: %+v", text, r)
		}
	}
	r, err := Parse([]byte(`{"keys":{"app/":"write","b":"deny"},"sessions":"write","acl":"list"}`))
	if err != nil || r.Keys["app/"] != Write || *r.Sessions != Write || *r.ACL != List || r.Data != nil {
		t.Errorf("%+v %v", r, err)
	}
}

func BenchmarkDecision(b *testing.B) {
	p := Combine(Rules{Keys: map[string]Level{"app/": Write, "app/secret/": Deny, "shared/": Read}})
	name := bytes.Clone([]byte("app/some/key"))
	b.ReportAllocs()
	for b.Loop() {
		if !p.AllowsName(Keys, name, Write) {
			b.Fatal("denied")
		}
	}
}

func TestNamesOfServicesIgnoreCase(t *testing.T) {
	rules := map[string]Level{
		"":         Write,
		"payments": Deny,
		"Web":      Read,
		"db":       Write,
		"DB":       Deny,
		"key:Log":  List,
		"LOG":      Read,
	}
	app := &Policy{Name: "app", Rules: Rules{Services: rules, Keys: rules}}
	p := Combine(app.Rules)
	for name, want := range map[string]Level{"Payments": Deny, "web": Read, "WEB": Read, "db": Deny, "log": Read} {
		if !p.AllowsName(Services, []byte(name), want) || p.AllowsName(Services, []byte(name), want+1) {
			t.Errorf("service %q must have %v", name, want)
		}
	}
	if !p.AllowsName(Keys, []byte("Payments"), Write) || !p.AllowsName(Keys, []byte("db"), Write) {
		t.Error("rules for keys are exact")
	}
	got := stateOf([]*Policy{app}, nil).Explain([]string{"app"}, Services, "Db")
	if got != `policy "app" has services "DB": deny` {
		t.Error(got)
	}
}

func TestParseRefusesNamesThatMatchNothing(t *testing.T) {
	for text, hint := range map[string]string{
		`{"keys":{"secret/*":"deny"}}`:      `use "secret/" for all keys with that prefix, or "key:secret/*"`,
		`{"keys":{"a/b*/c/":"deny"}}`:       `use "prefix:a/b"`,
		`{"keys":{"a?":"deny"}}`:            `use "prefix:a"`,
		`{"services":{"web-*":"deny"}}`:     `use "prefix:web-" for all services with that prefix, or "key:web-*"`,
		`{"services":{"web/":"deny"}}`:      "may not contain a slash",
		`{"keys":{"prefix:db-*":"deny"}}`:   `use "prefix:db-"`,
		`{"keys":{"key:secret/*":"deny"}}`:  "",
		`{"services":{"key:web-*":"deny"}}`: "",
	} {
		_, err := Parse([]byte(text))
		if (err == nil) != (hint == "") || (err != nil && !strings.Contains(err.Error(), hint)) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestReadOnlyTakesNothingAway(t *testing.T) {
	management, _ := BuiltIn(Management)
	readOnly, _ := BuiltIn(ReadOnly)
	if !Combine(management, readOnly).Equal(Combine(management)) {
		t.Error("read-only restricts management")
	}
	want, err := Parse([]byte(`{"keys":{"":"read"},"services":{"":"read"},"events":{"":"read"},"agents":{"":"read"},` +
		`"checks":"read","cluster":"read"}`))
	if err != nil || !Combine(readOnly).Equal(Combine(want)) {
		t.Errorf("read-only is %+v, %v", readOnly, err)
	}
}

func stateOf(policies []*Policy, tokens []*Token) *State {
	edit := NewEditor()
	for _, p := range policies {
		edit.SetPolicy(p)
	}
	for _, t := range tokens {
		edit.SetToken(t)
	}
	return edit.State()
}
