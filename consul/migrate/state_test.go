package migrate

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// A state file is refused with ErrState, or a pass that fails early writes it again without loss.
func FuzzStateFile(f *testing.F) {
	const head = `{"konsul_import":2,"cluster":"c","servers":["s1"]}` + "\n"
	f.Add([]byte(head + `{"k":"a","from":1,"to":2,"own":true}` + "\n" + `{"instance":{"Node":"n","ID":"web","Sum":7}}`))
	f.Add([]byte(head + `{"k":"a","from":`))
	f.Add([]byte(`{"konsul_import":2,"cluster":"c","acl":{"token:a":{}},"before_keys":true}`))
	rewrite := func(file []byte) ([]byte, error) {
		last, err := readState(bytes.NewReader(file), "c")
		if err != nil {
			return nil, err
		}
		var next bytes.Buffer
		err = (&copier{last: last, o: Options{Cluster: "c", State: &next}}).keepAll()
		return next.Bytes(), err
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		once, err := rewrite(file)
		if err != nil {
			require.ErrorIs(t, err, ErrState)
			return
		}
		twice, err := rewrite(once)
		require.NoError(t, err)
		require.Equal(t, string(once), string(twice))
		require.Equal(t, IsFirstPass(bytes.NewReader(file)), IsFirstPass(bytes.NewReader(once)))
	})
}
