package v1

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/service/apierror"
)

func TestAnErrorNamesAnUnknownOutcomeOnce(t *testing.T) {
	for _, cause := range []string{"timeout", "outcome unknown: timeout"} {
		_, text := fail(api.Failure{Error: &apierror.Error{Code: "outcome_unknown", Text: cause}})
		require.Equal(t, "rpc error: outcome unknown: timeout", text)
	}
}
