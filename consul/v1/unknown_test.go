package v1

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
)

func TestAnErrorNamesAnUnknownOutcomeOnce(t *testing.T) {
	cause := raftstore.Unknown(context.DeadlineExceeded)
	_, text := fail(api.Failure{Error: &apierror.Error{Code: "outcome_unknown", Text: cause.Error()}})
	require.Regexp(t, "^rpc error: outcome unknown: it may", text)
}
