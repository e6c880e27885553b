# `make dist` builds a snapshot into bin/dist. .github/workflows/release.yml publishes a tag.
version: 2
project_name: konsul
dist: bin/dist

# The settings are those of the Makefile, so both share Go's build cache. ONLY_ARCH skips the other
# architecture, which takes minutes to compile.
builds:
  - &build
    id: amd64
    targets: [linux_amd64_v1]
    skip: '{{ eq (envOrDefault "ONLY_ARCH" "") "arm64" }}'
    main: ./cmd/konsul
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    ldflags: ["-s -w -X main.version=v{{ .Version }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"
  - <<: *build
    id: arm64
    targets: [linux_arm64_v8.0]
    skip: '{{ eq (envOrDefault "ONLY_ARCH" "") "amd64" }}'

archives:
  - name_template: &name "konsul_{{ .Version }}_linux_{{ .Arch }}"
    formats: [tar.gz]
    wrap_in_directory: true
    files:
      - LICENSE
      - CHANGELOG.md
      - {src: deploy/konsul.sample.yaml, strip_parent: true}
      - {src: deploy/*.service, dst: systemd, strip_parent: true}
      - {src: bin/completions/*, dst: completions, strip_parent: true}

nfpms:
  - file_name_template: *name
    formats: [deb]
    description: Replicated key-value store and service registry
    homepage: https://github.com/neogan74/konsul
    maintainer: Konsul maintainers <neogan74@users.noreply.github.com>
    license: MPL-2.0
    section: database
    priority: optional
    dependencies: [passwd, procps] # useradd; kill for `systemctl reload`
    recommends: [ca-certificates]
    umask: 0o022
    contents:
      - {src: deploy/konsul.service, dst: /usr/lib/systemd/system/konsul.service}
      - {src: deploy/konsul-host-agent.service, dst: /usr/lib/systemd/system/konsul-host-agent.service}
      - {src: deploy/debian/konsul.yaml, dst: /etc/konsul/konsul.yaml, type: config}
      - {src: deploy/debian/host-agent.env, dst: /etc/konsul/host-agent.env, type: config}
      - {src: deploy/konsul.sample.yaml, dst: /usr/share/konsul/konsul.sample.yaml}
      - {src: bin/completions/konsul.bash, dst: /usr/share/bash-completion/completions/konsul}
      - {src: bin/completions/konsul.zsh, dst: /usr/share/zsh/vendor-completions/_konsul}
      - {src: bin/completions/konsul.fish, dst: /usr/share/fish/vendor_completions.d/konsul.fish}
      - {src: LICENSE, dst: /usr/share/doc/konsul/copyright}
    scripts:
      postinstall: deploy/debian/postinst
      preremove: deploy/debian/prerm
      postremove: deploy/debian/postrm

# Syft lists the Go modules in the program. A package has the same program as the archive of its
# architecture. Snapshots skip this step, so they need no Syft.
sboms:
  - artifacts: archive
    documents: ["konsul_{{ .Version }}_linux_{{ .Arch }}.sbom.json"]

checksum:
  name_template: checksums.txt

changelog:
  disable: true

release:
  github: {owner: neogan74, name: konsul}
  prerelease: auto
  header: |
    [Release notes](https://github.com/neogan74/konsul/blob/{{ .Tag }}/CHANGELOG.md) ·
    [Installation](https://github.com/neogan74/konsul/blob/{{ .Tag }}/docs/install.md)
