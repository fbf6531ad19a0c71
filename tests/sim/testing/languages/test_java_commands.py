"""A Java command gets a class-data archive only if the service then finds the same classes and resources."""

import io
import os
from pathlib import Path
from zipfile import ZipFile

import pytest

from odradek.sim.testing.command.java.java_cache import FOLDERS_OF_A_KIND_MAX, cached, folder_for
from odradek.sim.testing.command.java.java_commands import java_command
from odradek.sim.testing.judging import model

MANIFEST = "Main-Class: org.springframework.boot.loader.launch.JarLauncher\r\nStart-Class: shop.A\r\n pp\r\n"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("java").touch(0o755)


def jar(entries):
    data = io.BytesIO()
    with ZipFile(data, "w") as file:
        for name, content in entries.items():
            file.writestr(name, content)
    return data.getvalue()


def write_boot_jar(code="1", in_library="kafka/Consumer.class"):
    library = jar({in_library: "", "META-INF/spring.factories": ""})
    entries = {"META-INF/MANIFEST.MF": MANIFEST, "META-INF/spring.factories": "", "BOOT-INF/lib/kafka.jar": library}
    entries |= {"BOOT-INF/classes/shop/App.class": code, "BOOT-INF/classes/application.yml": ""}
    Path("shop.jar").write_bytes(jar(entries))


def command_of(text, **environment):
    return java_command(model.TestedService("shop", text, 1, {}, "", None), {"PATH": os.getcwd(), **environment})


def test_a_jar_of_spring_boot_is_unpacked_and_its_libraries_outlast_a_change_of_its_code():
    write_boot_jar()
    before = command_of("java -Dregion=eu -jar shop.jar --debug")
    write_boot_jar(code="2")

    after = command_of("java -Dregion=eu -jar shop.jar --debug")

    assert (after.options, after.main_with_arguments) == (["-Dregion=eu"], ["shop.App", "--debug"])
    assert after.libraries == before.libraries
    assert [ZipFile(command.rest[0]).read("shop/App.class") for command in (before, after)] == [b"1", b"2"]


def test_a_jar_stays_packed_if_a_library_would_hide_a_file_of_the_service():
    write_boot_jar(in_library="application.yml")

    assert command_of("java -jar shop.jar") is None


@pytest.mark.parametrize(
    "options", ["-XX:SharedArchiveFile=a.jsa", "-Xshare:off", "-javaagent:a.jar", "@arguments", "--add-opens a/b=c"]
)
def test_options_that_an_archive_could_disturb_leave_the_command_alone(options):
    write_boot_jar()

    assert command_of(f"java {options} -jar shop.jar") is None
    assert command_of("java -jar shop.jar", JAVA_TOOL_OPTIONS=options) is None


def test_a_class_path_keeps_its_order():
    for name in ("a.jar", "b.jar", "c.jar"):
        Path(name).touch()

    command = command_of("java Shop", CLASSPATH="b.jar:a.jar:classes:c.jar")

    names = [[Path(entry).name for entry in entries] for entries in (command.libraries, command.rest)]
    assert names == [["b.jar", "a.jar"], ["classes", "c.jar"]]
    assert command_of("java -cp classes:a.jar:b.jar Shop") is None


def test_the_cache_keeps_the_folders_that_were_used_last():
    folders = [folder_for("classes", number) for number in range(FOLDERS_OF_A_KIND_MAX + 1)]
    for number, own in enumerate(folders[:-1]):
        cached(own, lambda draft: None)
        os.utime(own, (number, number))

    for own in (folders[0], folders[-1]):
        cached(own, lambda draft: None)

    assert [own for own in folders if not own.exists()] == [folders[1]]
