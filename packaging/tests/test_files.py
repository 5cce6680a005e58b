"""The files of a release, before they are installed."""

import re
import tarfile

from support import TARGET, released, run


def test_the_checksums_cover_all_files():
    checked = run("sha256sum", "--check", released("*.sha256"), cwd=TARGET / "packages")
    assert checked.count(": OK") == len(list((TARGET / "packages").iterdir())) - 1 == 4


def test_lintian_has_no_warning():
    run("lintian", "--allow-root", "--fail-on=error,warning", released("*.deb"))


def test_the_archive_has_a_stripped_program_with_its_documents(tmp_path):
    with tarfile.open(released("*.tar.gz")) as archive:
        assert all(member.uid == 0 and not member.mode & 0o022 for member in archive)
    run("tar", "-x", "-f", released("*.tar.gz"), "-C", tmp_path, "--strip-components=1")
    program = tmp_path / "bin/driftless"
    assert ".symtab" not in run("readelf", "--sections", program)
    assert released("*.debug").name in run("readelf", "--string-dump=.gnu_debuglink", program)
    assert "driftless::main" in run("nm", "--demangle", released("*.debug"))

    assert "bump\\-revision" in (tmp_path / "share/man/man1/driftless-backup-restore.1").read_text()
    complete = "COMP_WORDS=(driftless sna); COMP_CWORD=1; _driftless driftless sna driftless; echo $COMPREPLY"
    script = tmp_path / "share/bash-completion/completions/driftless"
    assert run("bash", "-c", f"source {script}; {complete}") == "snapshot\n"
    licences = (tmp_path / "share/doc/driftless/LICENSES-OF-DEPENDENCIES").read_text()
    for library in "aws-lc-sys", "tikv-jemalloc-sys", "tokio":
        assert "Copyright" in re.search(rf"=== {library} (.*?)\n=== ", licences, re.DOTALL)[1]
