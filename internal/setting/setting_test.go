package setting_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/setting"
)

func TestOrdinaryValuesStayAsTheyAre(t *testing.T) {
	for _, text := range []string{"", "-", "./~", "a~", "/srv/Jim's data", `C:\konsul\ca.pem`, "s3://b/p", "Zoë"} {
		for _, kind := range []setting.Kind{setting.Plain, setting.Name, setting.Path} {
			got, err := kind.Clean(text)
			require.NoError(t, err, text)
			require.Equal(t, text, got)
		}
	}
}

func FuzzClean(f *testing.F) {
	for _, seed := range []string{"a\r", ` "a" `, `'"a","b"'`, "`a `", "``", "`", `"`, "~/a", "\ufeffa", "a\rb"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []setting.Kind{setting.Plain, setting.Word, setting.Name, setting.Path} {
			again, err := kind.Clean(kind.Format(text))
			require.NoError(t, err)
			require.Equal(t, text, again, "every value can be written")
			got, err := kind.Clean(text)
			if err == nil && (kind == setting.Name || kind == setting.Path) && !strings.Contains(text, "`") {
				require.Equal(t, text, got, "a name or a path is never changed")
			}
		}
		if strings.Contains(text, "`") {
			return
		}
		list, _ := setting.Plain.List(text)
		for _, item := range list {
			require.NotEmpty(t, item)
			require.Equal(t, strings.Trim(item, " \t\r\n\"'"), item)
		}
	})
}
