# A GitLab CI job to extend. See "GitLab CI" in docs/guides/ci.md.
.rehearse:
  image: python:3.15-bookworm
  variables:
    # Path or URL of the wheel to install. A path can contain `*`.
    REHEARSAL_WHEEL: tools/rehearsal_cli-*.whl
    # Arguments for `rehearse`. They must start with `run`, `explore` or `merge`.
    REHEARSAL_ARGS: run
    # The system may change the checkout if the runner cannot give each test a copy of it.
    REHEARSE_DISPOSABLE: $CI_PROJECT_DIR
  script:
    - python3 -m pip install --quiet --only-binary=rehearsal-cli --target /tmp/rehearsal-cli $REHEARSAL_WHEEL
    # Unlike GitLab's own archive, this one keeps the modes and times of the files.
    - mkdir -p ~/.cache && { [ ! -e .rehearse-cache.tar ] || tar -xf .rehearse-cache.tar -C ~/.cache || true; }
    # A Bash array can span lines and contain comments, and it rejects operators such as `|`.
    - bash -ec 'printf -v parse "args=(%s\n)" "$REHEARSAL_ARGS"; eval "$parse"; exec /tmp/rehearsal-cli/bin/rehearse "${args[@]}" --reports reports --report junit=rehearsal-junit.xml'
  after_script:
    - tar -cf .rehearse-cache.tar -C ~/.cache rehearse
  cache:
    key: rehearse-$CI_JOB_NAME_SLUG-$CI_COMMIT_REF_SLUG
    fallback_keys: [rehearse-$CI_JOB_NAME_SLUG-$CI_DEFAULT_BRANCH]
    paths: [.rehearse-cache.tar]
    when: always
  artifacts:
    when: always
    expire_in: 14 days
    paths: [reports/]
    reports:
      junit: rehearsal-junit.xml

# The same with the container driver. The runner must be on the machine of the Docker engine, as a shell executor is.
.rehearse-containers:
  extends: .rehearse
  variables:
    REHEARSE_DRIVER: containers

# Rehearsals that are tests of a crate.
.rehearse-cargo:
  image: rust:1.100-bookworm
  variables:
    REHEARSE_DISPOSABLE: $CI_PROJECT_DIR
  script:
    - cargo test
  artifacts:
    when: always
    expire_in: 14 days
    paths: [reports/, target/tmp/]
    reports:
      junit: [reports/*/junit.xml, target/tmp/*/junit.xml]
