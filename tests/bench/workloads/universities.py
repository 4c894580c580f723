"""Generated universities with an OWL ontology, shaped like the Lehigh University Benchmark."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

DEPARTMENTS_FOR_MILLION_TRIPLES = 152

ONTOLOGY = """
@prefix : <http://example.org/u/> .
@prefix owl: <http://www.w3.org/2002/07/owl#> .
@prefix rdfs: <http://www.w3.org/2000/01/rdf-schema#> .

:University rdfs:subClassOf :Organization . :Department rdfs:subClassOf :Organization .
:ResearchGroup rdfs:subClassOf :Organization . :FullProfessor rdfs:subClassOf :Professor .
:AssociateProfessor rdfs:subClassOf :Professor . :AssistantProfessor rdfs:subClassOf :Professor .
:Chair rdfs:subClassOf :Professor . :Professor rdfs:subClassOf :Faculty . :Lecturer rdfs:subClassOf :Faculty .
:Faculty rdfs:subClassOf :Employee . :Undergraduate rdfs:subClassOf :Student .
:GraduateStudent rdfs:subClassOf :Person . :ResearchAssistant rdfs:subClassOf :Person .
:GraduateCourse rdfs:subClassOf :Course . :Course rdfs:subClassOf :Work . :Article rdfs:subClassOf :Publication .

:headOf rdfs:subPropertyOf :worksFor . :worksFor rdfs:subPropertyOf :memberOf .
:bachelorFrom rdfs:subPropertyOf :degreeFrom . :masterFrom rdfs:subPropertyOf :degreeFrom .
:doctorFrom rdfs:subPropertyOf :degreeFrom . :hasAlumnus owl:inverseOf :degreeFrom .
:advisor rdfs:domain :Person ; rdfs:range :Professor .
:degreeFrom rdfs:domain :Person ; rdfs:range :University .
:teacherOf rdfs:domain :Faculty ; rdfs:range :Course .
:author rdfs:domain :Publication ; rdfs:range :Person .
:member rdfs:domain :Organization ; rdfs:range :Person ; owl:inverseOf :memberOf .
:subOrganizationOf rdfs:domain :Organization ; rdfs:range :Organization ; a owl:TransitiveProperty .
:assists rdfs:domain :TeachingAssistant ; rdfs:range :Course .
:email rdfs:domain :Person . :phone rdfs:domain :Person .

:Chair owl:intersectionOf (:Person [ a owl:Restriction ; owl:onProperty :headOf ; owl:someValuesFrom :Department ]) .
:Student owl:intersectionOf (:Person [ a owl:Restriction ; owl:onProperty :takes ; owl:someValuesFrom :Course ]) .
:Employee owl:intersectionOf
    (:Person [ a owl:Restriction ; owl:onProperty :worksFor ; owl:someValuesFrom :Organization ]) .
:TeachingAssistant owl:intersectionOf
    (:Person [ a owl:Restriction ; owl:onProperty :assists ; owl:someValuesFrom :Course ]) .
"""


def write_universities(department_count: int) -> str:
    """Return the ontology and the data as Turtle."""
    rng = Random(1)
    statements = (each for number in range(department_count) for each in _describe_department(number, rng))
    return ONTOLOGY + "".join(f"{statement} .\n" for statement in statements)


def _describe_thing(name: str, class_: str) -> str:
    return f'{name} a :{class_} ; :name "{name[1:]}"'


def _describe_person(name: str, class_: str) -> str:
    return f'{_describe_thing(name, class_)} ; :email "{name[1:]}@example.org" ; :phone "none"'


def _describe_department(number: int, rng: Random) -> Iterator[str]:
    university, department = f":u{number // 20}", f":d{number}"
    yield f"{_describe_thing(department, 'Department')} ; :subOrganizationOf {university}"
    if number % 20 == 0:
        yield _describe_thing(university, "University")
    for group in range(15):
        yield f"{department}g{group} a :ResearchGroup ; :subOrganizationOf {department}"
    faculty = [f"{department}f{each}" for each in range(36)]
    courses, seminars = [], []
    for position, teacher in enumerate(faculty):
        grade = ["FullProfessor", "AssociateProfessor", "AssistantProfessor", "Lecturer"][position // 10]
        yield f"{_describe_person(teacher, grade)} ; {':worksFor' if position else ':headOf'} {department}"
        for degree in (":bachelorFrom", ":masterFrom", ":doctorFrom"):
            yield f"{teacher} {degree} :u{rng.randrange(1000)}"
        for class_, names in (("Course", courses), ("GraduateCourse", seminars)):
            for course in range(rng.randint(1, 2)):
                names.append(f"{teacher}{class_}{course}")
                yield f"{_describe_thing(names[-1], class_)} . {teacher} :teacherOf {names[-1]}"
        for article in range(rng.randint(5, 18)):
            yield f"{_describe_thing(f'{teacher}p{article}', 'Article')} ; :author {teacher}"
    yield from _describe_students(department, faculty[:30], courses, seminars, rng)


def _describe_students(
    department: str, professors: list[str], courses: list[str], seminars: list[str], rng: Random
) -> Iterator[str]:
    for position in range(400):
        student = f"{department}s{position}"
        yield f"{_describe_person(student, 'Undergraduate')} ; :memberOf {department}"
        yield f"{student} :takes {', '.join(rng.sample(courses, rng.randint(2, 4)))}"
        if position % 5 == 0:
            yield f"{student} :advisor {rng.choice(professors)}"
    for position in range(130):
        student = f"{department}m{position}"
        yield f"{_describe_person(student, 'GraduateStudent')} ; :memberOf {department}"
        yield f"{student} :advisor {rng.choice(professors)} ; :bachelorFrom :u{rng.randrange(1000)}"
        yield f"{student} :takes {', '.join(rng.sample(seminars, rng.randint(1, 3)))}"
        if position % 4 == 0:
            yield f"{student} :assists {rng.choice(courses)}"
