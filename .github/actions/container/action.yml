name: Prepare the container
description: Lets the tests run as root in a privileged container on GitHub's Ubuntu runners.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        # The checkout and the home folder belong to the runner's account.
        git config --system --add safe.directory "$GITHUB_WORKSPACE"
        chown root: "$HOME"
        # Tests create user namespaces as an ordinary user, which Ubuntu restricts in containers too.
        sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
