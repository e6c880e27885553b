package loglimit

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestRepeatedMessagesAreCountedInsteadOfLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := New(hclog.LoggerOptions{Output: &out, Level: hclog.Debug})
		for i := range 100 {
			log.Named("api").With("request", i).Error("often")
			log.Debug("detail")
		}
		log.Error("seldom")
		for text, want := range map[string]int{"often": maxLines, "detail": 100, "seldom": 1} {
			require.Equal(t, want, strings.Count(out.String(), text), text)
		}

		out.Reset()
		time.Sleep(period)
		log.Error("often")
		require.Contains(t, out.String(), "message=often lines=80")
		require.Contains(t, out.String(), "[ERROR] often")

		out.Reset()
		for i := range 2 * maxMessages {
			log.Info(fmt.Sprint("variable ", i))
		}
		require.Less(t, strings.Count(out.String(), "\n"), maxMessages+maxLines)
	})
}
