/* A vDSO is mapped as it is, so it has one segment whose addresses equal its offsets in the file.
 * libc and Go look for its symbols under the version LINUX_2.6. */
PHDRS {
    all PT_LOAD FLAGS(5) FILEHDR PHDRS;
    dynamic PT_DYNAMIC FLAGS(4);
}
SECTIONS {
    . = SIZEOF_HEADERS;
    .hash : { *(.hash) } :all
    .dynamic : { *(.dynamic) } :all :dynamic
    .text : { *(.text*) } :all
}
VERSION {
    LINUX_2.6 { global: __vdso_*; local: *; };
}
