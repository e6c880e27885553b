package config_test

import (
	"bytes"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/config"
)

// loadFrom sets one option in one source.
func loadFrom(t *testing.T, source string, o config.Option, text string) (*config.Result, error) {
	t.Helper()
	switch source {
	case "file":
		return load(t, nested(o.Key, strconv.Quote(text)), needed[o.Key])
	case "variable":
		return load(t, "", append([]string{o.Env + "=" + text}, needed[o.Key]...))
	}
	return load(t, "", needed[o.Key], "--"+o.Flag+"="+text)
}

func TestStrayCharactersNeverChangeTheMeaningOfAnOption(t *testing.T) {
	isPath := regexp.MustCompile(`^(persistence\.\w+_dir|backup\.destination|audit\.file|.*_file)$`)
	for _, o := range config.Options() {
		t.Run(o.Key, func(t *testing.T) {
			t.Parallel()
			v := sample(o)
			if o.Kind == config.KindString && v == "host.example:7777" && !strings.Contains(o.Key, "_addr") {
				v = "some-name"
			}
			want, err := loadFrom(t, "flag", o, v)
			require.NoError(t, err)
			cleaned := []string{v + "\r", " " + v, v + "\u00a0", `"` + v + `"`, "'" + v + "' \r"}
			refused := []string{`"` + v, v + "'", "“" + v + "”", v + "\r/a"}
			if isPath.MatchString(o.Key) {
				refused = append(refused, "~/"+v, "\r")
			}
			if isPath.MatchString(o.Key) || o.Key == "node.name" {
				cleaned, refused = nil, append(refused, cleaned...)
			}
			for _, source := range []string{"file", "variable", "flag"} {
				for _, text := range append(cleaned, "`"+v+"`") {
					got, err := loadFrom(t, source, o, text)
					require.NoError(t, err, "%s %q", source, text)
					require.Equal(t, want.Config, got.Config, "%s %q", source, text)
				}
				for _, text := range refused {
					_, err := loadFrom(t, source, o, text)
					require.ErrorContains(t, err, o.Key+" (", "%s %q", source, text)
					require.Regexp(t, "carriage return|quote|space|~", err.Error())
				}
			}
		})
	}
}

func TestAListOfPrefixesIsReadAsMeantOrRefused(t *testing.T) {
	for _, text := range []string{`"a/,b/"`, `"a/","b/"`, "'a/', \"b/\",\r", `'"a/", "b/"'`, "a/ , b/ "} {
		r := mustLoad(t, "", []string{"KONSUL_HISTORY_EXCLUDE=" + text})
		require.Equal(t, []string{"a/", "b/"}, r.Persistence.HistoryExclude, text)
	}
	for _, text := range []string{`"a/,b/`, `["a/","b/"]`, "[a/, b/]", "a/ b/", "a/;b/", "a/\nb/", "a/ # x", "a b"} {
		_, err := load(t, "", []string{"KONSUL_HISTORY_EXCLUDE=" + text})
		require.ErrorContains(t, err, "persistence.history_exclude (", text)
	}
	for _, item := range []string{"a/, b/", "a/,b/", "a/ b/"} {
		_, err := load(t, "persistence.history_exclude:\n- "+item, nil)
		require.ErrorContains(t, err, "looks like several values", item)
	}
	r := mustLoad(t, "persistence.history_exclude: ['\"a/\"', '`\"b `', '`c/ d,e`', ~f/]", nil)
	require.Equal(t, []string{"a/", `"b `, "c/ d,e", "~f/"}, r.Persistence.HistoryExclude)
}

func TestTheErrorNamesDataThatIsUnderAStrayPath(t *testing.T) {
	dir := t.TempDir() + "/data\r"
	require.NoError(t, os.Mkdir(dir, 0o700))
	_, err := load(t, "", []string{"KONSUL_DATA_DIR=" + dir})
	require.ErrorContains(t, err, `data\r" exists and may have your data`)
	require.Equal(t, dir, mustLoad(t, "", []string{"KONSUL_DATA_DIR=`" + dir + "`"}).Persistence.DataDir)
	_, err = load(t, "", []string{"KONSUL_CONFIG=konsul.yaml\r"})
	require.ErrorContains(t, err, "KONSUL_CONFIG): has a carriage return")
}

func TestNamesAndDefaultsWorkAsTheReferenceWritesThem(t *testing.T) {
	page, err := os.ReadFile("../../docs/configuration.md")
	require.NoError(t, err)
	rows := regexp.MustCompile("(?m)^\\| `([a-z0-9_.]+)` \\| `(\\w+)` \\| (?:`(.+?)` \\|)?").
		FindAllStringSubmatch(string(page), -1)
	require.Len(t, rows, len(config.Options()))
	for _, row := range rows {
		key, variable, value := row[1], row[2], row[3]
		r := mustLoad(t, key+": "+value, nil)
		require.Equal(t, config.Default(), r.Config, key)
		require.True(t, r.IsSet(key), key)
		require.Equal(t, config.Default(), mustLoad(t, "", []string{variable + "=" + value}).Config, key)
	}
}

func TestAnEmptyValueInTheFileIsNeverIgnored(t *testing.T) {
	for _, o := range config.Options() {
		r, err := load(t, nested(o.Key, ""), nil)
		if err != nil {
			require.ErrorContains(t, err, o.Key+" (")
			continue
		}
		require.Contains(t, []config.Kind{config.KindString, config.KindList}, o.Kind, o.Key)
		require.Empty(t, o.Get(&r.Config), o.Key)
	}
	require.Empty(t, mustLoad(t, "dns:\n  addr:\n", nil).DNS.Addr)
	require.Equal(t, config.Default(), mustLoad(t, "dns:\n", []string{"KONSUL_PORT=\r", `KONSUL_DNS_ADDR=""`}).Config)
}

func FuzzSize(f *testing.F) {
	for _, seed := range []string{"0", "8 GiB", "64m", "8388607TB", "1.5GB"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		size, err := config.ParseSize(text)
		if err != nil {
			return
		}
		require.GreaterOrEqual(t, size, config.Size(0))
		again, err := config.ParseSize(size.String())
		require.NoError(t, err)
		require.Equal(t, size, again)
	})
}

// A configuration is refused, or reads back from its printed form.
func FuzzFile(f *testing.F) {
	f.Add("http.port: 8511\ndns:\n  addr:\n", `"a/","b/"`)
	f.Add("persistence: {data_dir: '`~ `', badger.block_cache: 8 GiB}\r\n", "`a `,'b'\r")
	f.Fuzz(func(t *testing.T, file, prefixes string) {
		r, err := load(t, file, []string{"KONSUL_HISTORY_EXCLUDE=" + strings.ToValidUTF8(prefixes, "")})
		if err != nil {
			require.ErrorIs(t, err, config.ErrInvalid)
			return
		}
		var printed bytes.Buffer
		require.NoError(t, r.Print(&printed))
		require.Equal(t, r.Config, mustLoad(t, printed.String(), nil).Config)
	})
}

func TestOnlyAnErrorOfSyntaxGetsAdviceAboutQuotes(t *testing.T) {
	_, err := load(t, "dns:\n  addr: [::1]:53\n", nil)
	require.ErrorContains(t, err, "put quotes")
	_, err = load(t, "log.level: info\nlog.level: debug\n", nil)
	require.ErrorContains(t, err, "already defined")
	require.NotContains(t, err.Error(), "put quotes")
}
