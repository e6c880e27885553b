package gate

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

var repository = os.DirFS("../..")

// readYAML decodes a file of the repository into v, and returns its text.
func readYAML(t *testing.T, file string, v any) string {
	t.Helper()
	text, err := fs.ReadFile(repository, file)
	require.NoError(t, err)
	require.NoError(t, yaml.Unmarshal(text, v), file)
	return string(text)
}

type workflow struct {
	Permissions map[string]string
	Jobs        map[string]struct {
		Permissions map[string]string
		Steps       []struct {
			Uses string
			With map[string]string
		}
	}
}

// The owner of an action can move a tag to other code, but not a commit.
func TestWorkflowsPinTheirActionsAndOnlyReleasesWrite(t *testing.T) {
	files, err := fs.Glob(repository, ".github/workflows/*")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		var w workflow
		text := readYAML(t, file, &w)
		for _, line := range regexp.MustCompile(`\buses:.*`).FindAllString(text, -1) {
			assert.Regexp(t, `@[0-9a-f]{40} # v\d+\.\d+\.\d+$`, line, file)
		}
		assert.Equal(t, map[string]string{"contents": "read"}, w.Permissions, file)
		if path.Base(file) == "release.yml" {
			continue
		}
		for name, job := range w.Jobs {
			assert.Empty(t, job.Permissions, "job %s of %s", name, file)
		}
	}
}

func TestVulnerabilitiesAreCheckedNightlyAndBeforeARelease(t *testing.T) {
	for _, file := range []string{"nightly.yml", "release.yml"} {
		assert.Contains(t, readYAML(t, ".github/workflows/"+file, new(workflow)), "run: make check-vulns", file)
	}
}

func TestAReleaseHasSBOMsAndProvenance(t *testing.T) {
	var goreleaser struct{ SBOMs []any }
	readYAML(t, ".goreleaser.yaml", &goreleaser)
	assert.NotEmpty(t, goreleaser.SBOMs)

	var release workflow
	readYAML(t, ".github/workflows/release.yml", &release)
	var attested []string
	for name, job := range release.Jobs {
		for _, step := range job.Steps {
			if !strings.HasPrefix(step.Uses, "actions/attest@") {
				continue
			}
			assert.Subset(t, job.Permissions, map[string]string{"id-token": "write", "attestations": "write"}, name)
			switch {
			case step.With["sbom-path"] != "":
				attested = append(attested, name+": SBOM")
			case step.With["subject-digest"] != "":
				attested = append(attested, name+": image")
			case step.With["subject-checksums"] != "":
				attested = append(attested, name+": files")
			}
		}
	}
	assert.ElementsMatch(t, []string{"image: image", "image: SBOM", "publish: image", "publish: files"}, attested)
}

func TestDependabotCoversAllModulesAndDockerfiles(t *testing.T) {
	want := []string{"github-actions /"}
	require.NoError(t, fs.WalkDir(repository, ".", func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && file != "." && (file == "bin" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case d.Name() == "go.mod":
			want = append(want, "gomod "+path.Dir("/"+file))
		case d.Name() == "Dockerfile":
			want = append(want, "docker "+path.Dir("/"+file))
		}
		return nil
	}))
	var dependabot struct {
		Updates []struct {
			Ecosystem   string `yaml:"package-ecosystem"`
			Directories []string
		}
	}
	readYAML(t, ".github/dependabot.yml", &dependabot)
	var got []string
	for _, update := range dependabot.Updates {
		for _, dir := range update.Directories {
			got = append(got, update.Ecosystem+" "+dir)
		}
	}
	assert.ElementsMatch(t, want, got)
}
