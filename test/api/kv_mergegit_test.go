package api_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

var (
	mergeRepo = flag.String("merge-repo", "",
		"absolute path of a git repository for TestMergeEqualsGitOnRealCommits")
	mergeCommits = flag.Int("merge-commits", 100, "how many of its newest commits are reverted")
)

func TestMergeEqualsGitOnRealCommits(t *testing.T) {
	if *mergeRepo == "" {
		t.Skip("needs -merge-repo")
	}
	repo := newGitRepo(t)
	repo.git("clone", "--shared", *mergeRepo, ".")
	repo.compareReverts(*mergeCommits)
}

func TestMergeEqualsGitOnGeneratedCommits(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const commits = 30
	repo := newGitRepo(t)
	repo.git("init")
	random := rand.New(rand.NewPCG(1, 2))
	blocks := func(n int) (all []string) {
		for range n {
			all = append(all, fmt.Sprintf("- name: n%d\n  replicas: %d\n  enabled: true\n",
				random.Int(), random.IntN(3)))
		}
		return all
	}
	file := blocks(4)
	for range commits + 2 {
		at := random.IntN(len(file))
		removed := random.IntN(2)
		file = slices.Replace(file, at, at+removed, blocks(1-removed+random.IntN(2))...)
		require.NoError(t, os.WriteFile(filepath.Join(repo.dir, "app.yaml"), []byte(strings.Join(file, "\n")), 0o600))
		repo.git("add", ".")
		repo.git("commit", "-m", "edit")
	}
	repo.compareReverts(commits)
}

// gitRepo is a temporary repository, and a node that repeats its commits.
type gitRepo struct {
	t    *testing.T
	dir  string
	node *client.Client
}

// gitFiles maps paths to their content.
type gitFiles map[string]string

func newGitRepo(t *testing.T) gitRepo {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	s, _ := apitest.StartLocal(t)
	node, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	t.Cleanup(node.CloseIdleConnections)
	return gitRepo{t: t, dir: t.TempDir(), node: node}
}

func (r gitRepo) command(args ...string) *exec.Cmd {
	options := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "maintenance.auto=false"}
	cmd := exec.CommandContext(r.t.Context(), "git", append(options, args...)...)
	cmd.Dir = r.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	return cmd
}

func (r gitRepo) git(args ...string) string {
	r.t.Helper()
	out, err := r.command(args...).CombinedOutput()
	require.NoError(r.t, err, "git %v: %s", args, out)
	return string(out)
}

// compareReverts reverts each of the newest commits after the next one that edits one of its files.
// It omits those that do not fit into a transaction.
func (r gitRepo) compareReverts(count int) {
	var compared, clean, merged int
	commits := strings.Fields(r.git("rev-list", "--first-parent", "--min-parents=1", "HEAD"))
	nextEdit := map[string]int{} // positions in commits, which has the newest first
	for i := 0; i < len(commits) && compared < count; i++ {
		next := -1
		for _, path := range r.changedPaths(commits[i], "M") {
			if position, ok := nextEdit[path]; ok {
				next = max(next, position)
			}
			nextEdit[path] = i
		}
		if next < 0 {
			continue
		}
		commit, later := commits[i], commits[next]
		paths := r.changedPaths(commit, "ADMT")
		index, fits := r.replay(commit, later, paths)
		if !fits {
			continue
		}
		compared++
		want := r.revert(commit, later, paths)
		result, err := r.node.Changes().Undo(r.t.Context(), client.UndoOptions{Index: index, Merge: true})
		if result.Conflicts == 0 {
			require.NoError(r.t, err)
		} else {
			require.ErrorIs(r.t, err, client.ErrWithheld)
		}
		if want != nil {
			clean++
		}
		if result.Conflicts == 0 {
			merged++
		} else {
			if want != nil {
				first := result.ConflictKeys[0]
				r.t.Logf("only git reverts %.8s after %.8s: %s: %s", commit, later, first.Key, first.NotMerged)
			}
			want = r.read(later, paths)
		}
		equal := assert.ObjectsAreEqual(want, r.stored(paths))
		assert.True(r.t, equal, "the undo of %.8s after %.8s differs from git's (git has a conflict: %t)",
			commit, later, want == nil)
	}
	r.t.Logf("%d commits: git reverts %d, and the undo %d", compared, clean, merged)
	require.Equal(r.t, count, compared, "the repository has too few commits")
	require.Positive(r.t, clean)
	require.GreaterOrEqual(r.t, 10*merged, 9*clean)
}

func (r gitRepo) changedPaths(commit, kinds string) []string {
	out := r.git("diff", "--name-only", "--no-renames", "-z", "--diff-filter="+kinds, commit+"^", commit)
	return strings.FieldsFunc(out, func(c rune) bool { return c == 0 })
}

// read returns files of a commit, or of git's index if commit is empty.
func (r gitRepo) read(commit string, paths []string) gitFiles {
	files := gitFiles{}
	for _, path := range paths {
		content, err := r.command("cat-file", "blob", commit+":"+path).Output()
		if err == nil {
			files[path] = string(content)
		}
	}
	return files
}

// revert returns the result of git revert; nil after a conflict.
func (r gitRepo) revert(commit, later string, paths []string) gitFiles {
	r.git("reset", "--hard", later)
	out, err := r.command("revert", "--no-commit", "--mainline=1", commit).CombinedOutput()
	if err != nil {
		require.Contains(r.t, string(out), "CONFLICT")
		return nil
	}
	return r.read("", paths)
}

// replay writes the files before a commit, after it, and later. index is that of the commit.
func (r gitRepo) replay(commit, later string, paths []string) (index uint64, fits bool) {
	for _, state := range []string{commit + "^", commit, later} {
		files := r.read(state, paths)
		txn := r.node.Txn()
		for _, path := range paths {
			if content, ok := files[path]; ok {
				txn.Then(client.OpSet(path, []byte(content)))
			} else {
				txn.Then(client.OpDelete(path))
			}
		}
		result, err := txn.Commit(r.t.Context())
		if err != nil {
			require.ErrorIs(r.t, err, client.ErrTooLarge)
			r.t.Logf("%.8s is too large", commit)
			return 0, false
		}
		if state == commit {
			index = result.Index
		}
	}
	return index, true
}

func (r gitRepo) stored(paths []string) gitFiles {
	files := gitFiles{}
	for _, path := range paths {
		entry, err := r.node.Get(r.t.Context(), path)
		if !client.IsNotFound(err) {
			require.NoError(r.t, err)
			files[path] = string(entry.Value)
		}
	}
	return files
}
