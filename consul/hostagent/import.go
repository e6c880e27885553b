package hostagent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/client/wire"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/repository"
)

// Import prepares the data directory of a new agent with the records of a Consul agent. It is a
// separate command, because the agent's user cannot read Consul's data directory, and because
// reading it at each start would bring deregistered services back.
type Import struct {
	ConsulDir, ConfigDir, DataDir string
	// Scripts allows script checks in ConfigDir.
	Scripts bool
	DryRun  bool
}

// Run returns the imported records and the problems. It only reads Consul's directories.
func (im Import) Run() (*v1.Definitions, error) {
	path := filepath.Join(im.DataDir, fileName)
	if _, err := os.Stat(path); err == nil {
		return nil, fmt.Errorf("%s exists already; "+
			"to replace its registrations with Consul's, stop the host agent and rename that file", path)
	}
	files, err := v1.LoadDefinitions(im.ConfigDir, im.Scripts)
	if err != nil {
		return nil, err
	}
	all, err := v1.LoadAgent(im.ConsulDir, im.ConfigDir, im.Scripts)
	if err != nil {
		return nil, err
	}
	node := &record.Node{Id: "host", Name: "host"} // each start moves the records to the real node
	d := emptyDraft(node)
	if err := d.define(all); err != nil {
		return nil, err
	}
	// define marks all records as coming from definition files, and a start would remove those
	// without a file. So clear the marks, and then mark only the records of the files.
	for of, from := range d.sources {
		d.sources[of] = source{Token: from.Token}
	}
	if err := d.define(files); err != nil {
		return nil, err
	}
	if err := d.checkLimits(); err != nil {
		return nil, err
	}
	if im.DryRun {
		return all, nil
	}
	s, err := openStore(im.DataDir, node)
	if err != nil {
		return nil, fmt.Errorf("opening the data directory (--data-dir): %w", err)
	}
	err = s.file.save(s.records(d.State), d.sources)
	// Root runs the import to read Consul's files, but the agent must be able to open the result.
	ownerErr := filesys.InheritOwner(im.DataDir, filepath.Join(im.DataDir, lockName), path)
	return all, errors.Join(cmp.Or(err, ownerErr), s.file.lock.Close())
}

// checkImported refuses the first start beside a Consul agent that may have saved records. Without
// them, instances would be missing, and those in maintenance would get traffic. A directory that
// the agent's user cannot search counts as one with records.
func checkImported(consulDir, dataDir string) error {
	isMissing := func(dir, name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	if consulDir == "" || !isMissing(dataDir, fileName) ||
		(isMissing(consulDir, "services") && isMissing(consulDir, "checks")) {
		return nil
	}
	return fmt.Errorf("%s may have registrations and maintenance of Consul's agent, which this host would lose: "+
		"first run `konsul host-agent import %s --data-dir %s` as in "+
		repository.URL+"docs/migration.md#each-host; "+
		"to start without them, remove data_dir from the files in --config-dir",
		consulDir, wire.ShellQuote(consulDir), wire.ShellQuote(dataDir))
}
